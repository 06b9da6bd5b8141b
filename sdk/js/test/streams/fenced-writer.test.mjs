// The writer of a worker's handler, which a hold fences.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { open } from "../../dist/streams/writer/open.js"
import { Program, proxy } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const newPath = () => `/v1/stream/${randomUUID()}`
const messagesOf = async (url) => (await fetch(url)).json()

const openFenced = (url, input, confirm = async () => {}) =>
  open(url, { name: "worker" }, { input, confirm })

async function write(writer, ...messages) {
  for (const message of messages) await writer.append(message)
  await writer.detach()
}

test("the count belongs to one input message", async () => {
  const url = server.url + newPath()
  const counts = []
  for (const input of ["a", "a", "a:1", "a:1", "b"]) {
    const writer = await openFenced(url, input)
    counts.push(writer.count)
    await write(writer, 1, 2)
  }
  assert.deepEqual(counts, [0, 2, 0, 2, 0])
})

test("a worker that has lost its hold supersedes nobody", async () => {
  const url = server.url + newPath()
  const successor = await openFenced(url, "a")
  const lost = new Error("the hold is lost")
  await assert.rejects(
    openFenced(url, "a", () => Promise.reject(lost)),
    (thrown) => thrown === lost,
  )
  await write(successor, 1)
  assert.deepEqual(await messagesOf(url), [1])
})

test("a worker that loses its hold just after the confirmation supersedes nobody", async () => {
  const url = server.url + newPath()
  let successor
  let confirmations = 0
  async function confirm() {
    // Both may have received the same offer.
    if (confirmations++) throw Object.assign(new Error("lost"), { code: "superseded" })
    successor = await openFenced(url, "a")
  }
  await assert.rejects(openFenced(url, "a", confirm), { code: "superseded" })
  await write(successor, 1)
  assert.deepEqual(await messagesOf(url), [1])
})

test("each offer is confirmed before it is taken", async (context) => {
  const steps = []
  const front = await proxy(context, server, ({ headers }, response) => {
    const epoch = headers["producer-epoch"]
    steps.push(epoch === "0" ? "ask" : "take")
    return steps.length === 3 && response.writeHead(403, { "producer-epoch": epoch }).end()
  })
  const path = newPath()
  await write(await openFenced(server.url + path, "a"))
  await write(await openFenced(front.url + path, "a", async () => steps.push("confirm")))
  assert.deepEqual(steps, ["ask", "confirm", "take", "ask", "confirm", "take"])
})

test("a server without claims is refused", async (context) => {
  const front = await proxy(context, server, ({ headers }, response) => {
    return headers["producer-claim"] && response.writeHead(400).end("Empty body")
  })
  front.hiddenHeaders = ["stream-incarnation", "stream-batch-name", "stream-server", "etag"]
  await assert.rejects(openFenced(front.url + newPath(), "a"), { code: "refused" })
})

test("what a fenced writer drops changes no exit status, and is not logged", async () => {
  const program = `import { open } from "../../dist/streams/writer/open.js"
    const url = "${server.url + newPath()}"
    const attempt = new AbortController()
    const fence = { input: "a", async confirm() {} }
    const refused = await open(url, { name: "worker" }, fence)
    const stopped = await open(url, { name: "worker", signal: attempt.signal }, fence)
    await refused.append(1)
    await stopped.append(2)
    attempt.abort()`
  const words = ["--input-type=module", "-e", program]
  const output = await promisify(execFile)(process.execPath, words, { cwd: import.meta.dirname })
  assert.deepEqual(output, { stdout: "", stderr: "" })
})
