// Child processes and temporary folders. All of them end with this process.

import { execFileSync, spawn } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { fileURLToPath } from "node:url"
import { accepts } from "./ports.mjs"
import { eventually, patiently } from "./waiting.mjs"

export const ROOT = fileURLToPath(new URL("../../../..", import.meta.url))
export const BINARY = resolve(
  process.env.STREAMKEEPER_BIN ?? join(ROOT, "target/debug/streamkeeper"),
)

/** @type {Set<Program>} */
const running = new Set()
/** @type {string[]} */
const folders = []

function cleanUp() {
  Program.endAll()
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
}

/** An import alone must not change how a process treats signals. */
function cleanUpAtExit() {
  if (process.listeners("exit").includes(cleanUp)) return
  process.on("exit", cleanUp)
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1))
}

export function newFolder(parent = tmpdir()) {
  cleanUpAtExit()
  const folder = mkdtempSync(join(parent, "streamkeeper-js-"))
  folders.push(folder)
  return folder
}

/**
 * @typedef {(string | number)[]} Command
 * @typedef {object} ProgramOptions
 * @property {number} [port] the program is ready when it listens here. Without it, the program
 *   gets PORT, which is 0 at its first start, and must print `listening on URL`
 * @property {(log: string) => unknown} [isReady] a further condition, with `port`
 * @property {NodeJS.ProcessEnv} [env]
 * @property {string} [cwd]
 * @property {boolean} [hasChildren] it gets a session of its own, so that a kill reaches them
 * @property {number} [core] the only processor core that the program may use
 */

/** A program with its children, which can be killed and started again at the same address. */
export class Program {
  pid = 0
  log = ""
  /** @type {Promise<unknown>} */
  #exited = Promise.resolve()

  /**
   * @param {Command | ((address: string) => Command)} command
   * @param {ProgramOptions} options
   */
  constructor(command, options = {}) {
    this.commandFor = Array.isArray(command) ? () => command : command
    this.options = options
    this.port = options.port ?? 0
    this.url = `http://127.0.0.1:${this.port}`
  }

  /** Our server, with its own folder `data`. */
  static server(/** @type {string[]} */ ...flags) {
    const data = newFolder()
    const own = ["--data-dir", data, "--long-poll-timeout", "5s"]
    const program = new Program((address) => [BINARY, "--listen", address, ...own, ...flags])
    return Object.assign(program, { data })
  }

  /** Runs a command of our binary, and returns its standard output. */
  static run(/** @type {string[]} */ ...flags) {
    return execFileSync(BINARY, flags, { encoding: "utf8" })
  }

  get isRunning() {
    return running.has(this)
  }

  async start() {
    const { core, port, isReady = () => true } = this.options
    const pinning = core === undefined ? [] : ["taskset", "-c", core]
    const command = [...pinning, ...this.commandFor(`127.0.0.1:${this.port}`)].map(String)
    this.#spawn(command)
    try {
      if (port) {
        await patiently("it is ready", async () => {
          if (!this.isRunning) throw new Error("it has ended")
          return (await accepts(port)) && isReady(this.log)
        })
      } else {
        this.url = await this.says(/listening on (http:\S+)[^\n]*\n/)
        this.port = Number(new URL(this.url).port)
      }
    } catch (cause) {
      await this.kill()
      throw new Error(`cannot start ${command.join(" ")}\n${this.log}`, { cause })
    }
    return this
  }

  /** @param {string[]} command */
  #spawn([path, ...flags]) {
    const { cwd, port, hasChildren: detached } = this.options
    // The caller's own server and proxy must not be used.
    const inherited = Object.entries(process.env).filter(
      ([name]) => !/^(STREAM|NODE_TEST)|_proxy$/i.test(name),
    )
    const env = { ...Object.fromEntries(inherited), ...this.options.env }
    if (!port) env.PORT = `${this.port}`
    cleanUpAtExit()
    const child = spawn(path, flags, { env, cwd, detached, stdio: ["ignore", "pipe", "pipe"] })
    this.pid = child.pid ?? 0
    this.log = ""
    running.add(this)
    const record = (/** @type {unknown} */ text) => (this.log += text)
    for (const output of [child.stdout, child.stderr]) output.on("data", record)
    this.#exited = new Promise((resolve) => {
      child.on("error", record).on("close", resolve)
      // Children that no kill reaches may keep the output open. The program's own last output may
      // arrive after the event "exit", in the next turn of the event loop.
      if (!detached) child.on("exit", () => setImmediate(() => setImmediate(resolve)))
    }).then(() => running.delete(this))
  }

  /** Waits until the log matches, and returns the first group. */
  async says(/** @type {RegExp} */ pattern) {
    await eventually(`${pattern}`, () => pattern.test(this.log) || !this.isRunning, Infinity)
    const found = pattern.exec(this.log)
    if (!found) throw new Error(`it has ended without printing ${pattern}`)
    return found[1]
  }

  /** The memory of the program and its children. */
  residentMiB() {
    const lines = execFileSync("ps", ["-o", "rss=", `--pid=${this.pid}`, `--sid=${this.pid}`], {
      encoding: "utf8",
    }).split("\n")
    return lines.reduce((sum, kib) => sum + Number(kib) / 1024, 0)
  }

  /**
   * Kills the program and its children, and waits for their end. Any other signal goes only to the
   * main process, as from a process manager, and that process must be running.
   */
  kill(signal = "SIGKILL") {
    if (signal !== "SIGKILL" && !this.isRunning) throw new Error(`it has ended\n${this.log}`)
    const isForAll = signal === "SIGKILL" && this.options.hasChildren
    try {
      if (this.isRunning && this.pid) process.kill(isForAll ? -this.pid : this.pid, signal)
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== "ESRCH") throw error
    }
    return this.#exited
  }

  static async endAll() {
    await Promise.all([...running].map((program) => program.kill()))
  }
}
