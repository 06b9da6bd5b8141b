// The cases of sdk/cases/chats, which the Python package passes too.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { describe, test } from "node:test"
import { ChatError, aiSdk, plainText } from "../../dist/chats/client.js"
import { forTab, withOverlap } from "../../dist/chats/deltas.js"
import { pageOf, sortedRows, startOf } from "../../dist/chats/order.js"
import { promptOf, replay } from "../../dist/chats/records.js"
import { parseRequest } from "../../dist/chats/requests.js"
import {
  checkpointOf,
  decideAnswers,
  decidePartialRemoval,
  decideEnd,
  decideRemoval,
  decideStop,
  decideTurn,
  titleOf,
} from "../../dist/chats/rules.js"

const FORMATS = { "ai-sdk": aiSdk, text: plainText }

const RULES = {
  turns: (format, { log, request, fresh, browserTools }) =>
    decideTurn(format, replay(log), parseRequest(format, request), fresh, browserTools),
  ends: (format, { turn, events, how }) => decideEnd(format, turn, events, how),
  stops: (format, { last, id }) => decideStop(format, last, id),
  removals: (_, { log, id }) => decideRemoval(replay(log), id),
  "partial-removals": (_, { log, id }) => decidePartialRemoval(log, id),
  answers: (format, { log, request, browserTools }) =>
    decideAnswers(format, replay(log), parseRequest(format, request), browserTools),
  checkpoints: (_, { log, record }) => checkpointOf(replay(log), record),
  gaps: (_, { log }) => replay(log).gap ?? null,
  deltas: (_, { known, record, newest }) =>
    forTab(withOverlap(record, known), { takesDeltas: true, newest }),
  orders: (_, { rows, first, stride }) => sortedRows(rows, first, stride),
  starts: (_, { order, after }) => startOf(order, after),
  pages: (_, { rows, limit, after }) => pageOf(rows, limit, after),
  prompts: (format, { messages }) =>
    promptOf(format, replay([{ from: 0, messages }]), { kind: "continue" }),
  titles: (format, { messages }) => titleOf(format, messages),
  repairs: (format, { message }) => format.repair(message),
  folds(format, { id, base, events }) {
    const draft = format.draft(id, base)
    for (const event of events) assert.ok(draft.push(event))
    return draft.messages()
  },
}

function outcome(rule, input) {
  try {
    return rule(FORMATS[input.format], input)
  } catch (error) {
    if (error instanceof ChatError) return { error: error.code }
    throw error
  }
}

for (const [file, rule] of Object.entries(RULES)) {
  const text = readFileSync(new URL(`../../../cases/chats/${file}.json`, import.meta.url), "utf8")
  // Frozen input shows that the rules change nothing.
  const cases = JSON.parse(text, (_, value) => Object.freeze(value))
  describe(file, () =>
    cases.forEach((input) =>
      test(input.name, () => assert.deepEqual(outcome(rule, input), input.expect)),
    ),
  )
}
