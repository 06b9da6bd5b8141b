// Asks in one tab of the AI SDK while a second tab follows, and answers all approvals. The argument
// maps the URL of each chat to its number of runs. Prints the parts of each tab's answer.

import { nodeTab } from "../../../../tests/chats/kit/tabs.mjs";
import { becomes, has } from "../../../../tests/chats/kit/app.mjs";

/** The rule of `is_approved` in graph_kit.py. */
const isApproved = (id) => Buffer.from(id).reduce((a, b) => a + b) % 3 > 0;

const answerOf = ({ messages }) => messages[1]?.parts ?? [];
const requestsOf = (state) =>
  answerOf(state).filter((part) => part.state === "approval-requested");

/** A graph may end with a tool's result, which the SDK's own rules would continue. */
const hasAnsweredAll = (chat) =>
  !requestsOf(chat).length &&
  answerOf(chat).some((part) => part.state === "approval-responded");

/** Waits until a new run has ended, and the SDK shows what the chat has stored. */
async function settle(tab, previous) {
  const stored = () => tab.transport.getState();
  const isNew = () => JSON.stringify(requestsOf(stored())) !== previous;
  await becomes(() => [stored().status, isNew()], ["ready", true]);
  await has(tab, "ending", "done");
  await has(tab, "status", "ready");
  await becomes(() => answerOf(tab.state()), answerOf(stored()));
}

async function converse(url, runs) {
  const chatOptions = { sendAutomaticallyWhen: hasAnsweredAll };
  const tabs = [nodeTab(url, { chatOptions }), nodeTab(url, { chatOptions })];
  const [asking] = tabs;
  for (const tab of tabs) await has(tab, "connection", "live");
  asking.ask("question");
  let previous;
  for (let run = 0; run < runs; run++) {
    for (const tab of tabs) await settle(tab, previous);
    previous = JSON.stringify(requestsOf(asking.transport.getState()));
    for (const { toolCallId, approval } of requestsOf(asking.state()))
      await asking.sdk.addToolApprovalResponse({
        id: approval.id,
        approved: isApproved(toolCallId),
      });
  }
  return tabs.map((tab) => answerOf(tab.state()));
}

const answers = [];
for (const [url, runs] of Object.entries(JSON.parse(process.argv[2])))
  answers.push(await converse(url, runs));
process.stdout.write(JSON.stringify(answers), () => process.exit());
