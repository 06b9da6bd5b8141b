// An HTTP proxy that waits for the hooks of a test before it answers, and injects faults.

import { Agent, createServer, request, type IncomingMessage, type ServerResponse } from "node:http"
import type { AddressInfo } from "node:net"
import { buffer } from "node:stream/consumers"
import { damage, delay, type Fault, type Faults } from "./faults.ts"
import type { TestServerOptions } from "./types.ts"

/** Paths that are not of streams. */
const CONTROL = /^\/v1\/stream\/__ds(\/|$)/

export class Proxy {
  #hooks
  #faults
  #agent = new Agent({ keepAlive: true })
  #server = createServer((incoming, outgoing) => {
    this.#handle(incoming, outgoing).catch((error) => {
      if (outgoing.headersSent) return outgoing.destroy()
      outgoing.writeHead(500, { "content-type": "text/plain" }).end(String(error))
    })
  })
  /** Port of the server behind. */
  #target = 0

  constructor(hooks: TestServerOptions, faults: Faults) {
    this.#hooks = hooks
    this.#faults = faults
    // A client that reads for long is not cut off.
    this.#server.requestTimeout = 0
    // Clients receive the server's `Keep-Alive`, so an idle connection must last at least as long.
    this.#server.keepAliveTimeout = 0
  }

  /** Returns the port. */
  listen(host: string, port: number): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#server.once("error", reject)
      this.#server.listen(port, host, () => {
        resolve((this.#server.address() as AddressInfo).port)
      })
    })
  }

  forwardTo(port: number) {
    this.#target = port
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve))
    this.#server.closeAllConnections()
    this.#agent.destroy()
    await closed
  }

  async #handle(incoming: IncomingMessage, outgoing: ServerResponse) {
    const method = incoming.method ?? "GET"
    const path = new URL(incoming.url ?? "/", "http://localhost").pathname
    if (path === "/_test/inject-error") return this.#control(method, incoming, outgoing)

    const fault = method === "OPTIONS" ? undefined : this.#faults.take(path, method)
    if (fault) {
      await delay(fault)
      if (fault.dropConnection) return void incoming.socket.destroy()
      if (fault.status !== undefined) {
        // A page of another origin may read it, as it may read the answers of the server.
        outgoing.setHeader("access-control-allow-origin", "*")
        if (fault.retryAfter !== undefined) outgoing.setHeader("retry-after", fault.retryAfter)
        outgoing
          .writeHead(fault.status, { "content-type": "text/plain" })
          .end("Injected error for testing")
        return
      }
    }
    const answer = await this.#forward(incoming, outgoing)
    await this.#callHook(method, path, answer)
    if (fault?.dropResponse) return void incoming.socket.destroy()
    await send(answer, outgoing, fault)
  }

  #forward(incoming: IncomingMessage, outgoing: ServerResponse): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const forwarded = request({
        host: "127.0.0.1",
        port: this.#target,
        agent: this.#agent,
        method: incoming.method,
        path: incoming.url,
        // Faults belong to the path of a stream, so clients must not learn of the batch route.
        headers: incoming.rawHeaders.filter(
          (_, at, all) => all[at - (at % 2)].toLowerCase() !== "stream-batch",
        ),
      })
      forwarded.once("response", resolve).once("error", reject)
      outgoing.once("close", () => forwarded.destroy())
      incoming.pipe(forwarded)
    })
  }

  async #callHook(method: string, path: string, { statusCode, headers }: IncomingMessage) {
    if (CONTROL.test(path)) return
    const timestamp = Date.now()
    if (method === "PUT" && statusCode === 201) {
      await this.#hooks.onStreamCreated?.({
        type: "created",
        path,
        contentType: headers["content-type"],
        timestamp,
      })
    } else if (method === "DELETE" && statusCode === 204) {
      await this.#hooks.onStreamDeleted?.({ type: "deleted", path, timestamp })
    }
  }

  /** Injects faults for tests in other processes. */
  async #control(method: string, incoming: IncomingMessage, outgoing: ServerResponse) {
    if (method === "DELETE") {
      this.#faults.clear()
    } else {
      const { path, ...fault } = JSON.parse(String(await buffer(incoming)))
      this.#faults.inject(path, fault)
    }
    outgoing.writeHead(200, { "content-type": "application/json" }).end('{"ok":true}')
  }
}

/** Passes an answer on, with the damage of a fault. */
async function send(answer: IncomingMessage, outgoing: ServerResponse, fault?: Fault) {
  const status = answer.statusCode ?? 500
  const isLive = answer.headers["content-type"] === "text/event-stream"
  if (fault && !isLive && (fault.corruptBody || fault.truncateBodyBytes !== undefined)) {
    const body = damage(fault, await buffer(answer))
    delete answer.headers["transfer-encoding"]
    return void outgoing
      .writeHead(status, { ...answer.headers, "content-length": body.length })
      .end(body)
  }
  outgoing.writeHead(status, answer.statusMessage, answer.rawHeaders)
  outgoing.flushHeaders()
  if (fault?.injectSseEvent && isLive) {
    outgoing.write(
      `event: ${fault.injectSseEvent.eventType}\ndata: ${fault.injectSseEvent.data}\n\n`,
    )
  }
  // An answer that is cut stays cut.
  answer.once("error", () => outgoing.destroy())
  answer.pipe(outgoing)
}
