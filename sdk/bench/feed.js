// Writes answers straight into a store. It takes the place of workers, for which two cores have no
// room.

import { connect } from "node:net"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { send } from "./client.js"
import { dueAt, now, token } from "./tokens.js"

/**
 * @typedef {{ name: string, start: number, tokens: number }} Answer
 * @typedef {{ name: string, n: number, due: number, isLast: boolean }} Entry
 * @typedef {{ append(entries: Entry[]): Promise<void>, close(): void }} Connection
 */

const ANSWERS_PER_CONNECTION = 300
const MAX_ENTRIES = 1000
const INTERVAL_MS = 8
const contentType = "text/event-stream"

/**
 * @param {string} url
 * @returns {Connection}
 */
const toStreamkeeper = (url) => ({
  async append(tokens) {
    const entries = tokens.map(({ name, n, due, isLast }) => {
      const producer = { id: "bench", epoch: 0, seq: n }
      return {
        stream: `${name}/answer`,
        contentType,
        text: token(n, due),
        producer,
        close: isLast || undefined,
      }
    })
    const { results } = JSON.parse(
      await send("POST", `${url}/__ds/batch`, JSON.stringify({ entries })),
    )
    for (const result of results)
      if (result.status >= 300) throw new Error(`append refused: ${JSON.stringify(result)}`)
  },
  close() {},
})

/**
 * A pipeline without a client library, which would need the whole core.
 * @param {string} url
 * @returns {Connection}
 */
function toRedis(url) {
  const socket = connect({ host: "127.0.0.1", port: Number(new URL(url).port), noDelay: true })
  const replies = createInterface(socket)
  const bulk = (/** @type {string} */ ascii) => `$${ascii.length}\r\n${ascii}\r\n`
  const command = `*5\r\n${bulk("XADD")}`
  const field = bulk("*") + bulk("event")
  return {
    append: (entries) =>
      new Promise((resolve, reject) => {
        let lines = 2 * entries.length
        replies.removeAllListeners("line").on("line", (line) => {
          if (line.startsWith("-")) reject(new Error(`XADD refused: ${line}`))
          if (--lines === 0) resolve()
        })
        socket.write(
          entries
            .map(({ name, n, due }) => command + bulk(name) + field + bulk(token(n, due)))
            .join(""),
        )
      }),
    close: () => socket.destroy(),
  }
}

/**
 * @template T
 * @param {T[]} items
 * @param {number} size
 */
const split = (items, size) =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, n) =>
    items.slice(n * size, (n + 1) * size),
  )

/**
 * Creates the streams for `feed`.
 * @param {string} url
 * @param {string[]} names
 */
export async function create(url, names) {
  if (url.startsWith("redis")) return
  for (const some of split(names, 50)) {
    await Promise.all(
      some.map((name) => send("PUT", `${url}/${name}/answer`, ": streamkeeper\n\n", contentType)),
    )
  }
}

/**
 * Appends each token when it is due.
 * @param {string} url
 * @param {Answer[]} answers
 * @param {(due: number) => void} [onStored]
 */
export async function feed(url, answers, onStored) {
  const writers = split(answers, ANSWERS_PER_CONNECTION).map(async (share) => {
    const connection = url.startsWith("redis") ? toRedis(url) : toStreamkeeper(url)
    const next = share.map(() => 0)
    while (share.some(({ tokens }, at) => next[at] < tokens)) {
      const pause = sleep(INTERVAL_MS)
      const time = now()
      /** @type {Entry[]} */
      const waiting = []
      share.forEach(({ name, start, tokens }, at) => {
        for (let n = next[at]; n < tokens && dueAt(start, n) <= time; n = ++next[at]) {
          waiting.push({ name, n, due: dueAt(start, n), isLast: n === tokens - 1 })
        }
      })
      for (const entries of split(waiting, MAX_ENTRIES)) {
        await connection.append(entries)
        for (const { due } of entries) onStored?.(due)
      }
      await pause
    }
    connection.close()
  })
  await Promise.all(writers)
}
