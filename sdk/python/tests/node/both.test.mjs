// The npm package and the Python package store the same: each continues, stops and replaces the
// answers of the other.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Chat, prints, question, startApplication, words } from "../../../../tests/frameworks/answers/kit.mjs";
import { Program, eventually } from "../../../js/test/kit/index.mjs";
import { startPython } from "./kit.mjs";

const server = await Program.server().start();
const env = { STREAM_URL: `${server.url}/v1/stream` };
const [node, python] = await Promise.all([
  startApplication(env),
  startPython(env),
]);
after(() => Program.endAll());

const body = async (chat, { url }) =>
  (
    await fetch(`${url}/api/chat/${chat.id}/stream`, { headers: chat.headers })
  ).text();

for (const [name, keeper, other] of [
  ["Node.js", node, python],
  ["Python", python, node],
]) {
  test(`an answer of ${name} is continued and stopped in the other language`, async () => {
    const chat = new Chat();
    const before = await chat.ask(keeper, "a 9 20 pause=6:600000").has(2);
    await before.leave();
    const rest = chat.resume(other, before.lastId);
    await eventually(
      "six words",
      () => before.text + rest.text === words("a", 6),
    );
    await chat.stop(other);
    await prints(keeper, "aborted a");
    assert.equal(await rest.done, "stopped");
    assert.equal(await body(chat, other), await body(chat, keeper));
  });

  test(`an answer of ${name} is replaced in the other language, and the history is shared`, async () => {
    const [chat, first] = [new Chat(), question("b 9 10 pause=2:600000")];
    const old = await chat.ask(keeper, [first]).has(2);
    assert.deepEqual(
      await chat.ask(other, [first, question("c 3 10")]).result(),
      ["finished", words("c", 3)],
    );
    assert.deepEqual(await old.result(), ["replaced", words("b", 2)]);
    await prints(keeper, "aborted b");
    await eventually(
      "the saved answer",
      async () => (await chat.history(keeper)).length === 3,
    );
    assert.deepEqual(await chat.history(keeper), [
      "b 9 10 pause=2:600000",
      "c 3 10",
      words("c", 3),
    ]);
  });
}
