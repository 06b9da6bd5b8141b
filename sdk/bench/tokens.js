// The scripted tokens. Each carries the time at which it was due, so a process that falls behind
// shows as delay.

/** Tokens a second in each answer. */
export const RATE = 30

/** The model's time for its first token, in the scenarios that measure that token. */
export const THINK_MS = 300

/** Microseconds of the monotonic clock, which all processes share. */
export const now = () => Number(process.hrtime.bigint() / 1000n)

/**
 * @param {number} start
 * @param {number} n
 */
export const dueAt = (start, n) => Math.round(start + (n * 1e6) / RATE)

/**
 * @param {number} n
 * @param {number} due
 */
export const token = (n, due) =>
  `data: {"type":"text-delta","id":"0","delta":"n=${n};t=${due};"}\n\n`

export const TOKEN = /n=(\d+);t=(\d+);/g
