// The adapter of `openWriter` for the trials, in Node.js, Bun or Deno.

import { readFileSync } from "node:fs"
import process from "node:process"
import { openWriter } from "streamkeeper/streams"

const { STREAM, CONTENT_TYPE, TOKEN_FILE, REQUEST_SECONDS } = process.env

/** Unlike `readline`, it reads no further than its caller. */
async function* lines() {
  let rest = ""
  for await (const text of process.stdin.setEncoding("utf8")) {
    const parts = (rest + text).split("\n")
    rest = parts.pop()
    yield* parts
  }
}

try {
  const writer = await openWriter(STREAM, {
    name: "job",
    replay: true,
    contentType: CONTENT_TYPE,
    headers: () => ({ authorization: `Bearer ${readFileSync(TOKEN_FILE, "utf8")}` }),
    requestTimeout: 1000 * REQUEST_SECONDS,
  })
  for await (const line of lines())
    await writer.append(CONTENT_TYPE === "text/plain" ? `${line}\n` : JSON.parse(line))
  await writer.close()
} catch (error) {
  console.error(`${error.stack}\ncode: ${error.code}`)
  process.exit(1)
}
