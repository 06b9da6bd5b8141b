// During a deploy, workers of 0.1.3 share an answer with new ones.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import { createRequire } from "node:module"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { fileURLToPath } from "node:url"
import { deferred } from "../client/time.js"
import { ask, data, never, typed, worker } from "./answers-kit.mjs"
import { Program, eventually, newFolder } from "./kit/index.mjs"

const RELEASE = new URL("../../../tests/releases/npm-420b0f1.tar.gz", import.meta.url)

const folder = newFolder()
execFileSync("tar", ["-xzf", fileURLToPath(RELEASE), "-C", folder])
const released = createRequire(import.meta.url)(join(folder, "sdk/js/answers/index.js"))

const server = await Program.server().start()
after(() => Program.endAll())

const current = worker(server)
const onError = (error) => current.errors.push(error)
const old = released.createAnswers({ url: `${server.url}/v1/stream`, onError })
after(() => assert.deepEqual(current.errors, []))

/** A question that waits behind a finished answer until `respond` is called. */
async function waiting({ keep }, options) {
  const name = randomUUID()
  await data(keep(name, typed("data: previous\n\n")))
  const called = deferred()
  const reply = deferred()
  const response = keep(name, (run) => (called.resolve(run), reply.promise), options)
  return { ...(await called.promise), name, response, respond: reply.resolve }
}

for (const [title, first, second] of [
  ["an answer of 0.1.3 at a new worker", old, current],
  ["a new answer at a worker of 0.1.3", current, old],
]) {
  describe(title, { concurrency: true }, () => {
    test("is resumed and joined, and its history is loaded", async () => {
      const answer = await ask(first, { key: "k" })
      await answer.save(["question"])
      await answer.say("1")
      const resumed = await second.resume(answer.name)
      const joined = await second.keep(answer.name, never, { key: "k" })
      await answer.say("2").then(answer.finish)
      for (const response of [resumed, joined]) assert.deepEqual(await data(response), ["1", "2"])
      assert.deepEqual(await second.load(answer.name), ["question"])
    })

    test("is replaced after its hook has run", async () => {
      const reasons = []
      const answer = await ask(first, { onEnd: ({ reason }) => reasons.push(reason) })
      await answer.say("1")
      assert.deepEqual(await data(second.keep(answer.name, () => typed("data: 2\n\n"))), ["2"])
      assert.match(await answer.client.done, /streamkeeper replaced/)
      assert.deepEqual(reasons, ["replaced"])
    })

    test("is joined while it waits for its model", async () => {
      const question = await waiting(first, { key: "k" })
      const joined = second.keep(question.name, never, { key: "k" })
      const resumed = await second.resume(question.name)
      question.respond(typed("data: new\n\n"))
      for (const response of [question.response, joined, resumed])
        assert.deepEqual(await data(response), ["new"])
    })

    test("is stopped while it waits for its model", async () => {
      const question = await waiting(first)
      await second.stop(question.name)
      assert.match(await (await question.response).text(), /streamkeeper stopped/)
      await eventually("the abort", () => question.signal.aborted)
    })
  })
}
