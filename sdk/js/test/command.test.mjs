// The command of the npm package reacts to signals as the binary does.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { join } from "node:path"
import { describe, test } from "node:test"

const command = join(import.meta.dirname, "../dist/bin/streamkeeper.js")

/**
 * Starts a server in a process group of its own. `closed` settles when no process has its output
 * any more.
 */
async function start(context) {
  const flags = ["--listen", "127.0.0.1:0", "--storage", "memory", "--drain-delay", "300ms"]
  const child = spawn(process.execPath, [command, ...flags], {
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  })
  context.after(() => child.kill("SIGKILL"))
  const started = { pid: child.pid, closed: once(child, "close"), log: "" }
  child.stderr.on("data", (text) => (started.log += text))
  const [line] = await once(child.stdout, "data")
  started.health = `${/http:\S+:\d+/.exec(line)[0]}/healthz`
  assert.equal((await fetch(started.health)).status, 200)
  return started
}

describe("signals", { concurrency: true }, () => {
  for (const signal of ["SIGTERM", "SIGINT"]) {
    for (const [target, sign] of [
      ["process", 1],
      ["group", -1],
    ]) {
      test(`one ${signal} to the ${target} shuts the server down in order`, async (context) => {
        const server = await start(context)
        process.kill(sign * server.pid, signal)
        assert.deepEqual(await server.closed, [0, null], server.log)
      })
    }
  }

  test("SIGKILL leaves no server behind", async (context) => {
    const server = await start(context)
    process.kill(server.pid, "SIGKILL")
    await server.closed
    await assert.rejects(fetch(server.health))
  })
})
