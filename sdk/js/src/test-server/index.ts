// A drop-in class for `DurableStreamTestServer` of `@durable-streams/server`.

import { spawnSync } from "node:child_process"
import { join } from "node:path"
import { Faults } from "./faults.ts"
import { temporaryFolder } from "./guard.ts"
import { startProcess } from "./process.ts"
import { Proxy } from "./proxy.ts"
import type { InjectedFault, TestServerOptions } from "./types.ts"

interface Running {
  url: string
  /** The URL without the proxy. */
  direct: string
  stop: (signal: NodeJS.Signals) => Promise<void>
}

/**
 * A server for tests, in a process that ends with this one. A drop-in class for that of
 * `@durable-streams/server`.
 */
export class DurableStreamTestServer {
  #options
  #faults = new Faults()
  #hasProxy = false
  /** Data of a server without `dataDir`: it survives `stop()`. */
  #folder: string | undefined
  #starting: Promise<Running> | undefined
  #running: Running | undefined

  constructor(options: TestServerOptions = {}) {
    if (options.cursorIntervalSeconds !== undefined || options.cursorEpoch !== undefined) {
      throw new Error(
        "streamkeeper: cursorIntervalSeconds and cursorEpoch cannot be set: cursors change every 20 seconds",
      )
    }
    this.#options = options
  }

  /** Resolves to the URL. Rejects with the code `EADDRINUSE` if the port is taken. */
  async start(): Promise<string> {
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

  /** Ends the server. Its streams are there again after the next `start()`. */
  async stop() {
    await this.#end("SIGTERM")
  }

  /**
   * Ends the server as `kill -9` does. The next `start()` has the same URL and the same streams.
   * Only Streamkeeper has this method.
   */
  async kill() {
    const killed = await this.#end("SIGKILL")
    // Its clients keep trying at this address.
    if (killed) this.#options = { ...this.#options, port: Number(new URL(killed.url).port || 80) }
  }

  async #end(signal: NodeJS.Signals) {
    const running = await this.#starting?.catch(() => undefined)
    this.#starting = undefined
    this.#running = undefined
    await running?.stop(signal)
    return running
  }

  /** Throws if the server has not started. */
  get url() {
    if (!this.#running) throw new Error("Server not started")
    return this.#running.url
  }

  /** @deprecated Throws: the server is another process. */
  get store(): never {
    throw new Error(
      "streamkeeper: the server is another process, so it has no `store`. Read and write its streams over HTTP",
    )
  }

  /** Deletes all streams. */
  clear() {
    if (!this.#running) {
      if (this.#options.dataDir)
        throw new Error("streamkeeper: clear() of a server with `dataDir` needs a running server")
      this.#folder = undefined
      return
    }
    const program = [join(import.meta.dirname, "clear.js"), this.#running.direct]
    const { status, stderr } = spawnSync(process.execPath, program, { encoding: "utf8" })
    if (status !== 0) throw new Error(`streamkeeper: clear() failed:\n${stderr}`)
  }

  /** Answers the next requests to a path with an error. */
  injectError(path: string, status: number, count: number = 1, retryAfter?: number) {
    this.injectFault(path, { status, count, retryAfter })
  }

  /**
   * Injects a fault into the next requests to a path. Callbacks, `faults: true` or a fault before
   * `start()` make it possible.
   */
  injectFault(path: string, fault: InjectedFault) {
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

  async #launch(): Promise<Running> {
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
      const stop: Running["stop"] = async (signal) =>
        void (await Promise.all([proxy.close(), server.stop(signal)]))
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
