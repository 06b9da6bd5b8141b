// Each operation of chats, with the state that it begins in.

import { ask, put, question, say } from "./app.mjs"

export const turn = (json, profile) => (chat, worker) =>
  chat.post({ body: { events: say("new") }, ...json(chat) }, { worker, profile })
export const call = (verb, args) => (chat, worker) =>
  chat.app.call(verb, args?.(chat) ?? [chat.name], chat.app.workers[worker]).then(
    (result) => ({ result }),
    (error) => ({ error }),
  )

/** A tab without a held connection reads once. It fails unless it receives the stored answer. */
async function openTab(chat, worker) {
  const response = await fetch(`${chat.url({ worker })}&tab=raw&live=false`)
  const frames = await response.text()
  return { status: response.status, error: !frames.includes('"old"') }
}

export const idsOfOthers = (count = 0) =>
  Array.from({ length: count }, (_, index) => `other${index}`)

/**
 * Stores a first turn without a worker. With `run`, it has no end, and its run contains that text.
 * The list also receives the rows of some `others`, and some `outdated` rows of the chat.
 */
export async function seed(chat, options) {
  const {
    answer = [{ type: "text", text: "old" }],
    run,
    closed,
    before,
    others,
    outdated,
  } = options
  const ids = { reply: "a", tab: "raw" }
  const at = run === "" ? 0 : Date.now()
  const claim = { run: "r", kind: "ask", key: "ask q", place: 1, at, wait: 600_000, ...ids }
  const message = { id: "a", role: "assistant", parts: answer }
  const end = { from: 1, messages: [message], end: "r", how: "done", count: 3, ...ids }
  const first = { from: 0, messages: [question("q", "first")], ...claim }
  const events = (run ? say(run) : []).map((event) => `data: ${JSON.stringify(event)}\n\n`)
  const rows = [...idsOfOthers(others), ...Array(1 + (outdated ?? 0)).fill(chat.id)].map((key) => ({
    type: "chat",
    key,
    value: { title: "first", at: 1 },
    headers: { operation: "upsert" },
  }))
  await Promise.all([
    put(`${chat.stream}/history`, [...(before ?? []), first, ...(run === undefined ? [end] : [])]),
    put(`${chat.stream}/runs/r`, events.join(""), {
      "Content-Type": "text/event-stream",
      ...((closed || run === undefined) && { "Stream-Closed": "true" }),
    }),
    put(`${chat.stream}/../.chats`, rows, { "Stream-Fold": "key" }),
  ])
}

const OPEN_CALL = {
  answer: [
    { type: "text", text: "old" },
    { type: "tool-tool", toolCallId: "c", state: "input-available", input: {} },
  ],
}
const RESULT = { id: "a", seen: "r", answers: [{ toolCallId: "c", output: "result" }] }
export const ownerOf = (chat) => chat.name.slice(0, -1)
const second = () => ask("q2", "second")

/**
 * `adds` is a text that the chat contains exactly if the operation was accepted, `keeps` one that no
 * fault may remove, and `drops` one that is gone after a success.
 */
export const OPERATIONS = {
  "first question": { run: turn(() => ask("q", "first")), adds: "first" },
  "first question without admit": { run: turn(() => ask("q", "first"), "open"), adds: "first" },
  "later question": { seed: {}, run: turn(second), adds: "second", keeps: "old" },
  "question after an unsettled run": {
    seed: { run: "old", closed: true },
    run: turn(second),
    adds: "second",
    keeps: "old",
  },
  "question with a checkpoint": {
    seed: { before: [{ from: 0, messages: [question("large", "x".repeat(40_000))] }] },
    // A log is measured only when it has grown by a sixteenth.
    run: turn(() => ask("q2", `second ${"y".repeat(3000)}`)),
    adds: "second",
    keeps: "old",
  },
  "question that sorts the list": {
    seed: { others: 130 },
    run: turn(second),
    adds: "second",
    keeps: "old",
  },
  edit: {
    seed: {},
    run: turn(() => ({ kind: "edit", seen: "r", message: question("q", "edited") })),
    adds: "edited",
  },
  regeneration: {
    seed: {},
    run: turn(() => ({ kind: "regenerate", seen: "r", id: "q" })),
    keeps: "first",
    // During the run, the old answer is hidden.
    keepsLater: /old|new/,
  },
  continuation: {
    seed: OPEN_CALL,
    run: turn(() => ({ kind: "continue", ...RESULT })),
    adds: "result",
    keeps: "old",
  },
  "pending answer": {
    seed: OPEN_CALL,
    run: turn(() => ({ kind: "answer", ...RESULT })),
    adds: "result",
    keeps: "old",
  },
  "queued question": { seed: {}, run: turn(second, "queue"), adds: "second", keeps: "old" },
  job: {
    seed: {},
    prepare: (chat) => turn(second, "queue")(chat, 1),
    run: call("write", (chat) => [chat.model.jobs[0]]),
    keeps: "second",
  },
  "stop of a run": { seed: { run: "old" }, run: call("stop"), keeps: "old", survivesFull: true },
  "stop of a continuation": {
    seed: OPEN_CALL,
    run: call("stop"),
    keeps: "old",
    survivesFull: true,
  },
  "load of an unsettled run": {
    seed: { run: "old", closed: true },
    run: call("load"),
    keeps: "old",
    survivesFull: true,
  },
  "load of a dead run": {
    seed: { run: "" },
    run: call("load"),
    keeps: "first",
    survivesFull: true,
  },
  "tab of an unsettled run": {
    seed: { run: "old", closed: true },
    run: openTab,
    keeps: "old",
    survivesFull: true,
  },
  list: {
    seed: {},
    run: call("list", (chat) => [ownerOf(chat)]),
    keeps: "old",
    survivesFull: true,
  },
  "page of a sorted list": {
    seed: { others: 130 },
    prepare: (chat) => chat.call("touch"),
    run: call("list", (chat) => [ownerOf(chat)]),
    keeps: "old",
  },
  touch: { seed: {}, run: call("touch"), keeps: "old" },
  "message of the server": {
    seed: {},
    run: call("add", (chat) => [chat.name, [question("added", "added")]]),
    keeps: "old",
    adds: "added",
  },
  import: { run: call("add", (chat) => [chat.name, [question("q", "first")]]), adds: "first" },
  renaming: { seed: {}, run: call("rename", (chat) => [chat.name, "first"]), keeps: "old" },
  erasure: { seed: {}, run: call("erase", (chat) => [ownerOf(chat)]), drops: "first" },
  deletion: { seed: {}, run: call("delete"), drops: "first", survivesFull: true },
  "deletion that compacts the list": {
    seed: { others: 2, outdated: 10 },
    run: call("delete"),
    drops: "first",
    survivesFull: true,
  },
  removal: {
    seed: {},
    run: call("remove", (chat) => [chat.name, "q"]),
    keeps: "old",
    drops: "first",
  },
}
