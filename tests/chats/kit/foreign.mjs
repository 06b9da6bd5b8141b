// Streams of an application whose names resemble those of chats.

import assert from "node:assert/strict"
import { put } from "./app.mjs"

const TEXT = { "Content-Type": "text/plain" }
export const EVENTS = { "Content-Type": "text/event-stream" }
export const ANSWER = ': streamkeeper\n\ndata: "answer"\n\n'
const OF_KEEP = { ...EVENTS, "Stream-TTL": "86400" }
const UUID = "0123456789abcdef".repeat(2)

/**
 * Each has a path below the name of a chat. `isDoubtful` marks those with the content type of a
 * chat's stream. `needsNoChat` marks those that belong to a chat as soon as it has a history, or
 * `delete` names it. `isAnswer` marks the answers of `keep`, which `erase` destroys at any name.
 */
export const FOREIGN = [
  { path: "/history", body: [{ invoice: 1 }], isDoubtful: true },
  { path: "/history", body: [], isDoubtful: true },
  { path: "/history", body: [{ invoice: 1 }, null], isDoubtful: true },
  { path: "/history", body: [{ invoice: 1 }, { from: 0, messages: [] }], isDoubtful: true },
  { path: "/history", body: [{ from: 7, to: 8, messages: ["a text"] }], isDoubtful: true },
  { path: "/history", body: [{ from: 0, to: 1, messages: ["a batch"] }], isDoubtful: true },
  { path: "/history", body: [{ from: 9, end: "17", messages: ["a shift"] }], isDoubtful: true },
  { path: "/history", body: [{ from: 0, run: "17", messages: ["a build"] }], isDoubtful: true },
  { path: "/history", body: "ls -l\n", headers: TEXT },
  { path: "/history", body: "", headers: TEXT },
  { path: "/history", body: '[{"from":0,"messages":[]}]', headers: TEXT },
  { path: "/runs/17", body: "a build log", headers: TEXT },
  { path: `/runs/${"f".repeat(32)}`, body: [{ step: 1 }] },
  { path: "/runs/18", body: "data: progress\n\n", headers: EVENTS, isDoubtful: true },
  { path: "/runs/19", body: "", headers: EVENTS, isDoubtful: true },
  { path: `/runs/${"e".repeat(32)}`, body: "data: 1\n\n", headers: EVENTS, isDoubtful: true },
  { path: `/runs/${UUID}`, body: ANSWER, headers: OF_KEEP, isDoubtful: true, isAnswer: true },
  { path: "", body: "data: notice\n\n", headers: EVENTS, isDoubtful: true },
  { path: "", body: "", headers: EVENTS, isDoubtful: true },
  { path: "", body: ANSWER, headers: OF_KEEP, isDoubtful: true, needsNoChat: true, isAnswer: true },
  { path: "", body: [{ theme: "dark" }] },
  { path: "/.chats", body: [{ type: "contact", key: "eve", value: {} }], isDoubtful: true },
]

/** Those that may exist while the chat of that name does. */
export const BESIDE_A_CHAT = FOREIGN.filter((it) => it.path !== "/history" && !it.needsNoChat)

async function contentOf(url) {
  const response = await fetch(url)
  return [url, response.status, await response.text()]
}

/** Creates the first stream of each path. Returns a function that checks their content. */
export async function putForeign(base, streams) {
  const urls = new Map([...streams].reverse().map((stream) => [base + stream.path, stream]))
  for (const [url, { body, headers }] of urls)
    assert.equal((await put(url, body, headers)).status, 201)
  const read = () => Promise.all([...urls.keys()].map(contentOf))
  const before = await read()
  return async () => assert.deepEqual(await read(), before, "a foreign stream has changed")
}
