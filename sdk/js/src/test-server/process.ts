// Starts the binary as a child, and waits until it listens.

import { spawn } from "node:child_process"
import { binaryPath } from "../binary.ts"
import { guard } from "./guard.ts"

/** Lines of the server's log that an error shows. */
const LINES = 20

/** Starts a server with a host, a port (0: a free one) and other flags. */
export async function startProcess(host: string, port: number, flags: string[]) {
  // Settings of another server on this machine do not apply.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith("STREAMKEEPER_")),
  )
  const address = `${host.includes(":") ? `[${host}]` : host}:${port}`
  const child = spawn(binaryPath(), ["--listen", address, ...flags], {
    // A test does not wait for its idle connections.
    env: { ...env, STREAMKEEPER_SHUTDOWN_GRACE: "0s" },
    stdio: ["ignore", "pipe", "pipe"],
  })
  guard(child)

  let log: string[] = []
  child.stderr.setEncoding("utf8").on("data", (text) => {
    log = (log.join("\n") + text).split("\n").slice(-LINES)
  })
  const exited: Promise<void> = new Promise((resolve) => child.once("close", () => resolve()))

  const listening: Promise<number> = new Promise((resolve, reject) => {
    let said = ""
    child.stdout.setEncoding("utf8").on("data", (text) => {
      said += text
      const found = /listening on \S+:(\d+) /.exec(said)
      if (found) resolve(Number(found[1]))
    })
    child.once("error", reject)
    exited.then(() => reject(startError(host, port, log.join("\n"))))
  })

  return {
    port: await listening,
    async stop(signal: NodeJS.Signals) {
      child.kill(signal)
      await exited
    },
  }
}

function startError(host: string, port: number, log: string) {
  if (!/address already in use/i.test(log))
    return new Error(`the server has ended at its start:\n${log}`)
  // As Node.js reports it for a server of its own.
  const error = new Error(`listen EADDRINUSE: address already in use ${host}:${port}`)
  return Object.assign(error, { code: "EADDRINUSE", syscall: "listen", address: host, port })
}
