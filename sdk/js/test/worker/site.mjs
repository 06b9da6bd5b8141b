// The rig of the trials: a subscription with its streams, and workers that run the adapter.

import assert from "node:assert/strict"
import { cpSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Program, newFolder, patiently } from "../kit/index.mjs"

/** Each has a `name`, `run`, and whether it needs a server of its own. */
export const trials = []
export const trial = (name, run) => trials.push({ name, run })
export const trialWithOwnServer = (name, run) => trials.push({ name, run, hasOwnServer: true })

/** Milliseconds that outlast any trial. With this lease, a trial cannot pass by an expiry. */
export const FOR_EVER = 600_000

export const range = (length) => Array.from({ length }, (_, n) => n)
export const messagesOf = (lines) => lines.flatMap(({ messages }) => messages)
export const attemptsOf = (lines) => lines.map(({ attempt }) => attempt)
export const allOf = (workers, type) => workers.flatMap((worker) => worker.all(type))

/** Whether a request that a proxy has received is a `work`. */
export const isWork = ({ url }) => url.endsWith("/work")
export const hasResults = (request) => isWork(request) && request.body.includes('"fence"')

export function refuse(response, status, code, headers) {
  const problem = { code, detail: "a trial", error: { code: code.toUpperCase() } }
  return response
    .writeHead(status, { "content-type": "application/problem+json", ...headers })
    .end(JSON.stringify(problem))
}

/** Makes a worker read its batches, as it must if another node of a cluster has the stream. */
export async function withoutBatches(request, response) {
  const hangUp = new AbortController()
  response.on("close", () => response.writableEnded || hangUp.abort())
  try {
    const reply = await request.forward(hangUp.signal)
    let body = Buffer.concat(await reply.toArray())
    if (reply.statusCode === 200) {
      const answer = JSON.parse(body)
      for (const grant of answer.granted) delete grant.batch
      body = Buffer.from(JSON.stringify(answer))
      reply.headers["content-length"] &&= body.length
    }
    return response.writeHead(reply.statusCode, reply.headers).end(body)
  } catch {
    return response.destroy()
  }
}

/** A file that a handler waits for. */
export function newGate() {
  const gate = join(newFolder(), "gate")
  return { gate, open: () => writeFileSync(gate, "") }
}

/** A process of the adapter. */
class Worker {
  constructor(options) {
    const command = [...process.argv.slice(2), JSON.stringify(options)]
    this.program = new Program(command, { cwd: newFolder() })
    // It never says that it listens.
    this.program.start().catch(() => {})
  }

  lines() {
    return (this.program.log.match(/^\{"type".*\n/gm) ?? []).map((line) => JSON.parse(line))
  }

  all(type) {
    return this.lines().filter((line) => line.type === type)
  }

  async until(type, count = 1) {
    const isThere = () => this.all(type).length >= count
    await patiently(`${count} × ${type}`, () => isThere() || !this.program.isRunning, 120_000)
    assert.ok(isThere(), `no ${count} × ${type} in\n${this.program.log.slice(-3000)}`)
    return this.all(type)
  }

  async stop() {
    await this.program.kill("SIGTERM")
    await patiently("the last line", () => this.all("stopped").length, 2000)
    assert.doesNotMatch(this.program.log, /^[^{\n]/m, "the worker prints nothing else")
  }
}

let sites = 0

/** A subscription to `jobs/**` below a base URL, and its workers. */
export class Site {
  constructor(context, server) {
    this.context = context
    this.server = server
    this.id = `t${sites++}`
    this.path = `/v1/stream/__ds/subscriptions/${this.id}`
    this.create = { pattern: `${this.id}/jobs/**` }
  }

  name = (job) => `${this.id}/jobs/${job}`
  outputOf = (job) => `${this.id}/out/${job}`
  isRead = (job, { url }) => url.startsWith(`/v1/stream/${this.name(job)}?`)

  /** @param body an array or an object is sent as JSON */
  request(method, name, body, headers) {
    const path = name.split("/").map(encodeURIComponent).join("/")
    const isRaw = typeof body === "string" || Buffer.isBuffer(body)
    return fetch(`${this.server.url}/v1/stream/${path}`, {
      method,
      body: isRaw ? body : JSON.stringify(body),
      headers: { "content-type": "application/json", ...this.headers, ...headers },
    })
  }

  async send(method, job, body, headers) {
    const response = await this.request(method, this.name(job), body, headers)
    assert.ok(response.ok, await response.text())
    return response.headers.get("stream-next-offset")
  }

  async output(job) {
    const response = await this.request("GET", this.outputOf(job))
    return response.ok ? response.json() : []
  }

  /** Sends a request to the subscription, or to a path below it. */
  async control(method, path = "", body) {
    const response = await this.request(method, `__ds/subscriptions/${this.id}${path}`, body)
    return response.status === 204 ? undefined : response.json()
  }

  /** Creates the subscription as the protocol does, so that work can gather. */
  async subscribe(members) {
    const created = await this.control("PUT", "", { type: "pull-wake", ...this.create, ...members })
    assert.equal(created.id, this.id, JSON.stringify(created))
  }

  claim() {
    return this.control("POST", "/claim", { worker: "test" })
  }

  /** Starts a worker, and waits until it is connected or has ended. */
  async start({ via = this.server, ...options } = {}) {
    const worker = new Worker({ url: via.url + this.path, create: this.create, ...options })
    this.context.after(() => worker.program.kill())
    await patiently("the start", () => worker.all("connected").length || !worker.program.isRunning)
    return worker
  }

  fleet(count, options) {
    return Promise.all(range(count).map((n) => this.start({ name: `w${n}`, ...options })))
  }

  async isAcknowledged() {
    for (const { path, acked_offset } of (await this.control("GET")).streams) {
      const end = await this.request("HEAD", path)
      if (end.ok && end.headers.get("stream-next-offset") !== acked_offset) return false
    }
    return true
  }

  /** Stops workers, which must have left no work and no hold. */
  async finish(...workers) {
    // A signal would interrupt a synchronous handler that has only just printed its end.
    await patiently("the acknowledgements", () => this.isAcknowledged())
    await Promise.all(workers.map((worker) => worker.stop()))
    assert.equal((await this.claim()).code, "no_pending_work")
  }

  /** Copies the data of the site's own server. Returns a function that restores it. */
  async backUp() {
    const { server } = this
    const copy = newFolder()
    await server.kill()
    cpSync(server.data, copy, { recursive: true })
    await server.start()
    return async () => {
      await server.kill()
      rmSync(server.data, { recursive: true })
      cpSync(copy, server.data, { recursive: true })
      await server.start()
    }
  }
}
