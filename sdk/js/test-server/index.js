// @ts-check
// A drop-in class for `DurableStreamTestServer` of `@durable-streams/server`.
"use strict"

const { spawnSync } = require("node:child_process")
const { join } = require("node:path")
const { Faults } = require("./faults.js")
const { temporaryFolder } = require("./guard.js")
const { startProcess } = require("./process.js")
const { Proxy } = require("./proxy.js")

/**
 * @typedef {object} Running
 * @property {string} url
 * @property {string} direct the URL without the proxy
 * @property {(signal: NodeJS.Signals) => Promise<void>} stop
 */

/** @implements {Omit<import("../index").DurableStreamTestServer, "store">} */
class DurableStreamTestServer {
  #options
  #faults = new Faults()
  #hasProxy = false
  /**
   * Data of a server without `dataDir`: it survives `stop()`.
   * @type {string | undefined}
   */
  #folder
  /** @type {Promise<Running> | undefined} */
  #starting
  /** @type {Running | undefined} */
  #running

  /** @param {import("../index").TestServerOptions} [options] */
  constructor(options = {}) {
    if (options.cursorIntervalSeconds !== undefined || options.cursorEpoch !== undefined) {
      throw new Error(
        "streamkeeper: cursorIntervalSeconds and cursorEpoch cannot be set: cursors change every 20 seconds",
      )
    }
    this.#options = options
  }

  /** @returns {Promise<string>} */
  async start() {
    if (this.#starting) throw new Error("Server already started")
    this.#starting = this.#launch()
    try {
      this.#running = await this.#starting
      return this.#running.url
    } catch (error) {
      this.#starting = undefined
      throw error
    }
  }

  async stop() {
    await this.#end("SIGTERM")
  }

  async kill() {
    const killed = await this.#end("SIGKILL")
    // Its clients keep trying at this address.
    if (killed) this.#options = { ...this.#options, port: Number(new URL(killed.url).port || 80) }
  }

  /** @param {NodeJS.Signals} signal */
  async #end(signal) {
    const running = await this.#starting?.catch(() => undefined)
    this.#starting = undefined
    this.#running = undefined
    await running?.stop(signal)
    return running
  }

  get url() {
    if (!this.#running) throw new Error("Server not started")
    return this.#running.url
  }

  /** @returns {never} */
  get store() {
    throw new Error(
      "streamkeeper: the server is another process, so it has no `store`. Read and write its streams over HTTP",
    )
  }

  clear() {
    if (!this.#running) {
      if (this.#options.dataDir)
        throw new Error("streamkeeper: clear() of a server with `dataDir` needs a running server")
      this.#folder = undefined
      return
    }
    const program = [join(__dirname, "clear.js"), this.#running.direct]
    const { status, stderr } = spawnSync(process.execPath, program, { encoding: "utf8" })
    if (status !== 0) throw new Error(`streamkeeper: clear() failed:\n${stderr}`)
  }

  /**
   * @param {string} path
   * @param {number} status
   * @param {number} [count]
   * @param {number} [retryAfter]
   */
  injectError(path, status, count = 1, retryAfter) {
    this.injectFault(path, { status, count, retryAfter })
  }

  /**
   * @param {string} path
   * @param {import("../index").InjectedFault} fault
   */
  injectFault(path, fault) {
    if (this.#running && !this.#hasProxy) {
      throw new Error(
        "streamkeeper: this server has started without the proxy that injects faults. Create it with `{ faults: true }`, or " +
          "inject the first fault before start()",
      )
    }
    this.#hasProxy = true
    this.#faults.inject(path, fault)
  }

  clearInjectedFaults() {
    this.#faults.clear()
  }

  /** @returns {Promise<Running>} */
  async #launch() {
    const {
      host = "127.0.0.1",
      port = 4437,
      onStreamCreated,
      onStreamDeleted,
      faults,
    } = this.#options
    this.#hasProxy ||= Boolean(onStreamCreated || onStreamDeleted || faults)
    const authority = host.includes(":") ? `[${host}]` : host
    if (!this.#hasProxy) {
      const server = await startProcess(host, port, this.#flags())
      const url = `http://${authority}:${server.port}`
      return { url, direct: url, stop: server.stop }
    }
    const proxy = new Proxy(this.#options, this.#faults)
    const open = await proxy.listen(host, port)
    try {
      const server = await startProcess("127.0.0.1", 0, this.#flags())
      proxy.forwardTo(server.port)
      /** @type {Running["stop"]} */
      const stop = async (signal) => void (await Promise.all([proxy.close(), server.stop(signal)]))
      return { url: `http://${authority}:${open}`, direct: `http://127.0.0.1:${server.port}`, stop }
    } catch (error) {
      await proxy.close()
      throw error
    }
  }

  #flags() {
    const {
      dataDir,
      longPollTimeout = 30_000,
      compression = true,
      webhooks = false,
    } = this.#options
    const folder = dataDir ?? (this.#folder ??= temporaryFolder())
    return [
      ...["--data-dir", folder, "--long-poll-timeout", `${longPollTimeout}ms`],
      // As with the server of the protocol's authors, every path is a stream, and everybody may use
      // it.
      ...["--base-path", "/v1/stream,/", "--anonymous", "*:*"],
      ...["--allow-host", "*", "--cors-origin", "*"],
      ...(compression ? [] : ["--max-compressed-page", "0"]),
      ...(webhooks ? ["--webhook-allow-localhost"] : []),
    ]
  }
}

module.exports = { DurableStreamTestServer }
