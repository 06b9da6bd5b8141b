// Follows each stream in the arguments with an EventSource until it is closed. Fails if the source
// gives up, or if its events differ from the stream.

import assert from "node:assert/strict"

function follow(url) {
  const source = new EventSource(`${url}?live=sse&offset=-1`)
  let text = ""
  return new Promise((resolve, reject) => {
    source.addEventListener("data", ({ data }) => (text += data))
    source.addEventListener("control", ({ data }) => JSON.parse(data).streamClosed && resolve(text))
    source.addEventListener("error", () => {
      if (source.readyState === EventSource.CLOSED) reject(new Error(`${url}: the source gave up`))
    })
  }).finally(() => source.close())
}

async function check(url) {
  const followed = await follow(url)
  const stored = await fetch(`${url}?offset=-1&page-size=all`)
  assert.equal(followed, await stored.text())
}

// An EventSource that waits to reconnect does not keep Node.js running.
const keepRunning = setInterval(() => {}, 60_000)
await Promise.all(process.argv.slice(2).map(check))
clearInterval(keepRunning)
