// However a program ends, its writer stores the queue, or the status says otherwise.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { IS_LONG, Program, newFolder, proxy } from "../kit/index.mjs"

const server = await Program.server("--max-body", "8MiB").start()
const folder = newFolder()
after(() => Program.endAll())

const STORED = { status: 0, messages: [1, 2, 3], lost: undefined }
const LOST = { status: 1, messages: [], lost: 3 }
const KILLED = { status: "SIGTERM", messages: [], lost: undefined }
/** The program has received the writer's error. */
const TOLD = { status: 1, messages: [], lost: undefined }

/** It writes in another thread or process, and takes over the status. */
const inChild = (start, code) => `
  if (process.argv.includes("child")) { ${code} }
  else ${start}.on("exit", (status) => (process.exitCode = status))`
const THREAD = `new Worker(import.meta.filename, { argv: ["child"] })`
const FORK = `fork(import.meta.filename, ["child"])`

/** Each end, with its outcomes for a healthy, an absent and a refusing server. */
const ENDS = {
  "a return": ["await open(); write()", STORED, STORED, LOST],
  "a return after a handled error": [
    "await open(); write(); await writer.flush().catch(() => {})",
    ...[STORED, STORED, { ...TOLD, status: 0 }],
  ],
  "a return after a time limit": [
    "await open(); write(); await writer.detach({ signal: AbortSignal.abort() }).catch(() => {})",
    ...[STORED, STORED, LOST],
  ],
  "an exception": ["await open(); write(); throw new Error()", LOST, LOST, LOST],
  "an exception with `finally`": [
    "await open(); try { write(); throw new Error() } finally { await writer.detach({ signal }) }",
    ...[{ ...STORED, status: 1 }, LOST, TOLD],
  ],
  "an exit call": ["await open(); write(); process.exit(0)", LOST, LOST, LOST],
  "an exit call with a status": [
    "await open(); write(); process.exit(3)",
    ...Array(3).fill({ ...LOST, status: 3 }),
  ],
  "an exit handler from before the opening": [
    `process.on("exit", write); await open()`,
    ...[LOST, LOST, LOST],
  ],
  "an exit handler from after the opening": [
    `await open(); process.on("exit", write); process.exit(0)`,
    ...[LOST, LOST, LOST],
  ],
  "a handler of `beforeExit`": [
    `await open(); process.once("beforeExit", write)`,
    ...[STORED, STORED, LOST],
  ],
  "a pool whose thread returns": [inChild(THREAD, "await open(); write()"), STORED, STORED, LOST],
  "a pool whose thread exits": [
    inChild(THREAD, "await open(); write(); process.exit(0)"),
    ...[LOST, LOST, LOST],
  ],
  "a fork that disconnects": [
    inChild(FORK, "await open(); write(); process.disconnect()"),
    ...[STORED, STORED, LOST],
  ],
  "a signal": ["await open(); write(); process.kill(process.pid)", KILLED, KILLED, KILLED],
  "a signal whose handler detaches": [
    `await open()
    setInterval(() => {}, 1000)
    process.once("SIGTERM", () => (write(), writer.detach({ signal }).then(() => process.exit())))
    process.kill(process.pid)`,
    ...[STORED, LOST, TOLD],
  ],
}

/** One end of each kind. */
const PLAIN = new Set([
  "a return",
  "an exception",
  "an exit call",
  "an exit handler from before the opening",
  "a pool whose thread returns",
  "a fork that disconnects",
  "a signal",
])

/** What each server does with an append. An absent one returns only for a program that waits. */
const SERVERS = {
  "a healthy": () => false,
  "an absent": (response, { attempts, isAwaited }) =>
    !(isAwaited && attempts > 2) && response.destroy(),
  "a refusing": (response) =>
    response
      .writeHead(403, { "content-type": "application/problem+json" })
      .end(JSON.stringify({ status: 403, code: "forbidden" })),
}

/** The program's time limit passes when the writer first reports an outage. */
function run(url, code) {
  const file = join(folder, `${randomUUID()}.mjs`)
  const start = `import { fork } from "node:child_process"
    import { Worker } from "node:worker_threads"
    import { openWriter } from "${import.meta.resolve("streamkeeper/streams")}"
    const limit = new AbortController()
    const { signal } = limit
    const onStatus = ({ error }) => error && limit.abort()
    let writer
    const open = async () => (writer = await openWriter("${url}", { onStatus }))
    const write = () => [1, 2, 3].forEach((n) => writer.append(n));`
  writeFileSync(file, `${start}\n${code}`)
  return new Promise((resolve) =>
    execFile(process.execPath, [file], (error, _, log) =>
      resolve({ status: error?.signal ?? error?.code ?? 0, log }),
    ),
  )
}

for (const [end, [code, ...outcomes]] of Object.entries(ENDS)) {
  for (const [column, [kind, answer]] of Object.entries(SERVERS).entries()) {
    // A short run skips a server that makes no difference.
    if (!IS_LONG && outcomes.indexOf(outcomes[column]) < column && !PLAIN.has(end)) continue
    test(`${end}, with ${kind} server`, async (context) => {
      const expected = outcomes[column]
      const state = { attempts: 0, isAwaited: expected === STORED }
      const front = await proxy(context, server, ({ body }, response) => {
        if (!body) return false
        state.attempts++
        return answer(response, state)
      })
      const path = `/v1/stream/${randomUUID()}`
      const { status, log } = await run(front.url + path, code)
      const messages = await (await fetch(server.url + path)).json()
      const reports = [...log.matchAll(/^Cannot write .* not confirmed: (\d+)$/gm)]
      const lost = reports.map(([, number]) => Number(number)).at(-1)
      assert.deepEqual({ status, messages, lost }, expected, log)
    })
  }
}

test("a program that has mocked `setTimeout` remains for its requests", async () => {
  const url = `${server.url}/v1/stream/${randomUUID()}`
  const code = `const { mock } = await import("node:test")
    mock.timers.enable({ apis: ["setTimeout"] })
    await open(); write(); await writer.close()`
  assert.equal((await run(url, code)).status, 0)
  assert.deepEqual(await (await fetch(url)).json(), [1, 2, 3])
})

test("`append` does not hang under fake timers, even if they precede the import", async (context) => {
  const front = await proxy(context, server, ({ body }) => body.length > 0)
  const fake = `const { mock } = await import("node:test")
    mock.timers.enable({ apis: ["setTimeout", "setImmediate"] })
    performance.now = () => 0`
  const load = `const { openWriter } = await import("${import.meta.resolve("streamkeeper/streams")}")`
  for (const start of [`${load}; ${fake}`, `${fake}; ${load}`]) {
    const code = `${start}
      const stop = new AbortController()
      const url = "${front.url}/v1/stream/${randomUUID()}"
      const writer = await openWriter(url, { signal: stop.signal })
      for (const ms of [30, 150]) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
        await writer.append(1)
      }
      stop.abort()`
    const words = ["--input-type=module", "-e", code]
    await promisify(execFile)(process.execPath, words, { timeout: 30_000 })
  }
})

test("a full queue is sent under fake timers that precede the import", async () => {
  const code = `const { mock } = await import("node:test")
    mock.timers.enable()
    const { openWriter } = await import("${import.meta.resolve("streamkeeper/streams")}")
    const writer = await openWriter("${server.url}/v1/stream/${randomUUID()}")
    for (let call = 0; call < 6; call++) await writer.append("x".repeat(1 << 20))
    await writer.close()
    console.log(writer.count)`
  const words = ["--input-type=module", "-e", code]
  assert.equal(
    (await promisify(execFile)(process.execPath, words, { timeout: 30_000 })).stdout,
    "6\n",
  )
})

test("an `append` that waits for room needs no timer", async () => {
  const url = `${server.url}/v1/stream/${randomUUID()}`
  const code = `const { mock } = await import("node:test")
    mock.timers.enable({ apis: ["setTimeout"] })
    performance.now = () => 0
    await open(); await open(); write(); await writer.flush()
    write(); await writer.append("x".repeat(5 << 20)); await writer.close()`
  assert.equal((await run(url, code)).status, 0)
})

test("a close that is not confirmed is logged, but is no loss", async () => {
  const url = `${server.url}/v1/stream/${randomUUID()}`
  const { status, log } = await run(url, "await open(); writer.close(); process.exit()")
  assert.equal(status, 0)
  assert.match(log, /The stream may still be open$/m)
})

test("a refusal that no call receives is logged once", async (context) => {
  const refuse = ({ body }, response) => body && SERVERS["a refusing"](response)
  const front = await proxy(context, server, refuse)
  const code = `const { error } = console
    const timer = setInterval(() => {}, 1000)
    console.error = (text) => (error(text), clearInterval(timer))
    await open(); write()`
  const { status, log } = await run(`${front.url}/v1/stream/${randomUUID()}`, code)
  assert.deepEqual([status, log.match(/not confirmed/g).length], [1, 1])
})
