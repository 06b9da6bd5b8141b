// The cases that the benchmark measures.

/**
 * @typedef {object} Case
 * @property {"write" | "resume" | "alone" | "starts" | "turns" | "tabs" | "first"} load the work
 *   of the worker; `alone` has none
 * @property {string} language
 * @property {number} count answers at the same time, or starts in a second, or turns, or tabs, or
 *   the milliseconds of a round trip
 * @property {"streamkeeper" | "chats" | "redis" | "resumable"} store
 * @property {"" | "ahead" | "tls" | "distant" | "tokens" | "cluster" | "old"} variant
 *
 * @typedef {{ scenario: string, ours: Case, baseline?: Case }} Comparison
 */

const USUAL = { node: [30, 300], python: [30, 200] }
const MEDIUM = { node: [100], python: [100] }
const ROUND_TRIPS_MS = [2, 20, 70]

/**
 * @type {Record<string, { about: string, counts: Record<string, number[]>, both?: Partial<Case>,
 *   ours?: Partial<Case> }>}
 */
export const SCENARIOS = {
  answers: { about: "keep, beside XADD", counts: USUAL },
  old: { about: "keep of the build --old, beside XADD", counts: USUAL, ours: { variant: "old" } },
  ahead: { about: "keep with runAhead, beside XADD", counts: USUAL, ours: { variant: "ahead" } },
  resumed: {
    about: "resume in another process, beside XREAD BLOCK",
    counts: USUAL,
    both: { load: "resume" },
  },
  starts: {
    about: "answers of one token that start in each second, beside one XADD",
    counts: MEDIUM,
    both: { load: "starts" },
  },
  one: { about: "a single answer", counts: { node: [1], python: [1] } },
  tls: {
    about: "TLS to the server, beside Redis without TLS",
    counts: MEDIUM,
    ours: { variant: "tls" },
  },
  distant: { about: "both stores 20 ms away", counts: MEDIUM, both: { variant: "distant" } },
  tokens: {
    about: "a JWT for each user, beside Redis without a login",
    counts: MEDIUM,
    ours: { variant: "tokens" },
  },
  cluster: {
    about: "three nodes and three NATS servers, beside one Redis",
    counts: { node: [100] },
    ours: { variant: "cluster" },
  },
  server: {
    about: "the store without a worker",
    counts: { none: [3000] },
    both: { load: "alone" },
  },
  chats: {
    about: "the chat layer, beside keep",
    counts: MEDIUM,
    both: { store: "streamkeeper" },
    ours: { store: "chats" },
  },
  turns: {
    about: "requests in a long chat",
    counts: { node: [100, 1000], python: [100, 1000] },
    ours: { store: "chats", load: "turns" },
  },
  tabs: {
    about: "idle tabs of chats",
    counts: { node: [1000], python: [1000] },
    ours: { store: "chats", load: "tabs" },
  },
  "first-chat": {
    about: "the first token of a chat, with the server 2, 20 or 70 ms away",
    counts: { node: ROUND_TRIPS_MS, python: ROUND_TRIPS_MS },
    ours: { store: "chats", load: "first", variant: "distant" },
  },
  "first-keep": {
    about: "the same with keep",
    counts: { node: ROUND_TRIPS_MS, python: ROUND_TRIPS_MS },
    ours: { load: "first", variant: "distant" },
  },
  "first-redis": {
    about: "the same with Redis and the package resumable-stream",
    counts: { node: ROUND_TRIPS_MS },
    ours: { store: "resumable", load: "first", variant: "distant" },
  },
}

/**
 * @param {string} scenario
 * @param {{ language?: string, counts?: number[] }} selection
 * @returns {Comparison[]}
 */
export function comparisons(scenario, selection) {
  const { counts, both, ours } = SCENARIOS[scenario]
  const languages = Object.keys(counts).filter(
    (name) => name === "none" || name === (selection.language ?? name),
  )
  return languages.flatMap((language) =>
    (selection.counts ?? counts[language]).map((count) => {
      /** @type {Case} */
      const baseline = { load: "write", language, count, store: "redis", variant: "", ...both }
      // A load that only we have has no baseline.
      return {
        scenario,
        baseline: ours?.load ? undefined : baseline,
        ours: { ...baseline, store: "streamkeeper", ...ours },
      }
    }),
  )
}
