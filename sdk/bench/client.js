// The requests of the load.

import { request } from "node:http"
import { text } from "node:stream/consumers"
import { RATE, TOKEN } from "./tokens.js"

/** An answer that is this late counts as incomplete. */
const PATIENCE_MS = 20_000
let questions = 0

/**
 * @param {string} url
 * @param {import("node:http").RequestOptions} options
 * @param {string} [body]
 * @returns {Promise<import("node:http").IncomingMessage>}
 */
export const open = (url, options, body) =>
  new Promise((resolve, reject) => request(url, options, resolve).on("error", reject).end(body))

/**
 * Returns the body of a successful response.
 * @param {string} method
 * @param {string} url
 * @param {string} [body]
 */
export async function send(method, url, body, type = "application/json") {
  const response = await open(url, { method, headers: { "Content-Type": type } }, body)
  const reply = await text(response)
  if (Number(response.statusCode) >= 300)
    throw new Error(`${method} ${url}: ${response.statusCode} ${reply}`)
  return reply
}

/**
 * Asks a question in a chat.
 * @param {string} url
 * @returns {Promise<{ run: string, reply: string }>}
 */
export async function ask(url) {
  const message = {
    id: `question-${questions++}`,
    role: "user",
    parts: [{ type: "text", text: "Why?" }],
  }
  return JSON.parse(
    await send("POST", url, JSON.stringify({ kind: "ask", tab: "bench", seen: null, message })),
  )
}

/**
 * Reads an answer from the worker, and returns whether it has each token once and in order.
 * @param {import("./deployment.js").Deployment} deployment
 * @param {{ name: string, tokens: number }} answer
 * @param {(n: number, due: number) => void} onToken
 * @returns {Promise<boolean>}
 */
export async function read({ worker, load, store, login }, { name, tokens }, onToken) {
  const url = `${worker?.url}/${name}/${tokens}`
  const response = await open(url, {
    method: load === "resume" || store === "chats" ? "GET" : "POST",
    headers: login && { Authorization: login(name) },
    signal: AbortSignal.timeout(Math.round((tokens / RATE) * 1000) + PATIENCE_MS),
    agent: false,
  })
  return new Promise((resolve, reject) => {
    let unread = ""
    let expected = 0
    if (store === "chats") ask(url).catch(reject)
    response.on("close", () => resolve(expected === tokens))
    response.setEncoding("utf8").on("data", (text) => {
      const lines = (unread + text).split("\n")
      unread = lines.pop() ?? ""
      for (const line of lines) {
        // The end record of a chat repeats the text, and the response stays open.
        if (line.includes('"how":')) return response.destroy()
        for (const [, n, due] of line.matchAll(TOKEN)) {
          if (Number(n) !== expected++) resolve(false)
          onToken(Number(n), Number(due))
        }
      }
    })
  })
}
