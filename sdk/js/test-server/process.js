// @ts-check
// Starts the binary as a child, and waits until it listens.
"use strict"

const { spawn } = require("node:child_process")
const { binaryPath } = require("../binary.js")
const { guard } = require("./guard.js")

/** Lines of the server's log that an error shows. */
const LINES = 20

/**
 * Starts a server with a host, a port (0: a free one) and other flags.
 *
 * @param {string} host
 * @param {number} port
 * @param {string[]} flags
 */
async function startProcess(host, port, flags) {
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

  /** @type {string[]} */
  let log = []
  child.stderr.setEncoding("utf8").on("data", (text) => {
    log = (log.join("\n") + text).split("\n").slice(-LINES)
  })
  /** @type {Promise<void>} */
  const exited = new Promise((resolve) => child.once("close", () => resolve()))

  /** @type {Promise<number>} */
  const listening = new Promise((resolve, reject) => {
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
    /** @param {NodeJS.Signals} signal */
    async stop(signal) {
      child.kill(signal)
      await exited
    },
  }
}

/**
 * @param {string} host
 * @param {number} port
 * @param {string} log
 */
function startError(host, port, log) {
  if (!/address already in use/i.test(log))
    return new Error(`the server has ended at its start:\n${log}`)
  // As Node.js reports it for a server of its own.
  const error = new Error(`listen EADDRINUSE: address already in use ${host}:${port}`)
  return Object.assign(error, { code: "EADDRINUSE", syscall: "listen", address: host, port })
}

module.exports = { startProcess }
