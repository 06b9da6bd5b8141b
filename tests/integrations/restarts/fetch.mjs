// Appends to the streams in the arguments and polls them, until standard input ends. Never retries.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"

let isRunning = true
process.stdin.on("end", () => (isRunning = false)).resume()

async function send(url, options) {
  const response = await fetch(url, options)
  const text = await response.text()
  assert(response.ok, `${url}: ${response.status} ${text}`)
  return response
}

async function write(url) {
  for (let number = 0; isRunning; number++) {
    await send(url, { method: "POST", headers: { "content-type": "text/plain" }, body: `${number};` })
    await sleep(20)
  }
}

async function poll(url) {
  let offset = "-1"
  while (isRunning) {
    const response = await send(`${url}?live=long-poll&offset=${offset}`)
    offset = response.headers.get("stream-next-offset")
  }
}

await Promise.all(process.argv.slice(2).flatMap((url) => [write(url), poll(url)]))
