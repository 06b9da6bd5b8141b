// Child processes, ports and temporary folders. All of them end with this process.

import { execFileSync, spawn } from "node:child_process"
import { randomInt } from "node:crypto"
import { mkdtempSync, rmSync } from "node:fs"
import { connect, createServer } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url))
const LOG_CHARACTERS = 200_000

/** @type {Set<Program>} */
const running = new Set()
const scratch = mkdtempSync(join(tmpdir(), "streamkeeper-sdk-"))
process.on("exit", () => {
  for (const program of running) program.kill()
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 })
})
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1))

export const newFolder = () => mkdtempSync(join(scratch, "t"))

/**
 * Polls until `check` returns a true value.
 * @param {string} what
 * @param {() => unknown} check
 */
export async function eventually(what, check, seconds = 90) {
  const deadline = performance.now() + seconds * 1000
  while (!(await check())) {
    if (performance.now() > deadline) throw new Error(`not within ${seconds} s: ${what}`)
    await sleep(50)
  }
}

/**
 * Listens on the loopback address, and returns the port.
 * @param {import("node:net").Server} server
 * @returns {Promise<number>}
 */
export const listen = (server, port = 0) =>
  new Promise((resolve, reject) => {
    server.once("error", reject).listen({ port, host: "127.0.0.1", backlog: 4096 }, () => {
      resolve(/** @type {import("node:net").AddressInfo} */ (server.address()).port)
    })
  })

// Above the ports that Rust's tests reach. Below the ephemeral range, so that no connection takes a
// port while its program restarts.
const FIRST_PORT = 20_000
const PORTS = 5_000

/**
 * Returns a server that listens at this port, unless the port is in use.
 * @param {number} port
 */
async function occupy(port) {
  const server = createServer().unref()
  try {
    await listen(server, port)
    return server
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== "EADDRINUSE") throw error
  }
}

/** Reserves a free port until this process ends. No other test receives it, in any process. */
export async function freePort() {
  for (;;) {
    const port = FIRST_PORT + randomInt(PORTS)
    // Node.js has no file locks, so a listener at another port is the lock.
    if (!(await occupy(port + PORTS))) continue
    const probe = await occupy(port)
    if (!probe) continue
    await new Promise((resolve) => probe.close(resolve))
    return port
  }
}

/**
 * @param {number} port
 * @returns {Promise<boolean>}
 */
const accepts = (port) =>
  new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => resolve(Boolean(socket.destroy())))
    socket.on("error", () => resolve(false))
  })

/**
 * @typedef {object} ProgramOptions
 * @property {number} [port] the program is ready when it listens here
 * @property {(log: string) => unknown} [isReady] a further condition
 * @property {NodeJS.ProcessEnv} [env]
 * @property {string} [cwd]
 * @property {boolean} [hasChildren] it gets a session of its own, so that a kill reaches them
 * @property {number} [core] the only processor core that the program may use
 */

/** A program with its children, which can be killed and started again. */
export class Program {
  pid = 0
  log = ""
  /** @type {Promise<unknown>} */
  exited = Promise.resolve()

  /**
   * @param {(string | number)[]} command
   * @param {ProgramOptions} options
   */
  constructor(command, options = {}) {
    this.command = [
      ...(options.core === undefined ? [] : ["taskset", "-c", options.core]),
      ...command,
    ].map(String)
    this.options = options
    this.port = options.port ?? 0
    this.url = `http://127.0.0.1:${this.port}`
  }

  get isRunning() {
    return running.has(this)
  }

  async start() {
    const { cwd, hasChildren: detached, isReady = () => true } = this.options
    // The caller's own server and proxy must not be used.
    const inherited = Object.entries(process.env).filter(
      ([name]) => !/^(STREAM|NODE_TEST)|_proxy$/i.test(name),
    )
    const env = { ...Object.fromEntries(inherited), ...this.options.env }
    const child = spawn(this.command[0], this.command.slice(1), {
      env,
      cwd,
      detached,
      stdio: ["ignore", "pipe", "pipe"],
    })
    this.pid = child.pid ?? 0
    this.log = ""
    running.add(this)
    const record = (/** @type {unknown} */ text) =>
      (this.log = `${this.log}${text}`.slice(-LOG_CHARACTERS))
    for (const output of [child.stdout, child.stderr]) output.on("data", record)
    this.exited = new Promise((resolve) =>
      child.on("error", record).on("close", () => resolve(running.delete(this))),
    )
    try {
      await eventually("it is ready", async () => {
        if (!this.isRunning) throw new Error("it has ended")
        return (!this.port || (await accepts(this.port))) && isReady(this.log)
      })
    } catch (cause) {
      await this.kill()
      throw new Error(`cannot start ${this.command.join(" ")}\n${this.log}`, { cause })
    }
    return this
  }

  /** The memory of the program and its children. */
  residentMiB() {
    const lines = execFileSync("ps", ["-o", "rss=", `--pid=${this.pid}`, `--sid=${this.pid}`], {
      encoding: "utf8",
    }).split("\n")
    return lines.reduce((sum, kib) => sum + Number(kib) / 1024, 0)
  }

  /** Sends SIGTERM to the main process, as a process manager does. */
  terminate() {
    process.kill(this.pid, "SIGTERM")
  }

  /** Sends SIGKILL to the program and its children. */
  kill() {
    try {
      if (this.isRunning && this.pid)
        process.kill(this.options.hasChildren ? -this.pid : this.pid, "SIGKILL")
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== "ESRCH") throw error
    }
    return this.exited
  }

  static killAll() {
    return Promise.all([...running].map((program) => program.kill()))
  }
}
