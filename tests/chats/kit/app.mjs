// A server, two workers and the model. Tabs reach the workers through `front`, and the workers the
// server through `back`.

import assert from "node:assert/strict"
import { join } from "node:path"
import { isDeepStrictEqual } from "node:util"
import { Program, eventually, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { Model, serveModels } from "./model.mjs"
import { Relay } from "./relay.mjs"

const JAVASCRIPT = [process.execPath, join(import.meta.dirname, "../worker.mjs")]
export const WORKER = process.env.STREAMKEEPER_CHAT_WORKER
  ? JSON.parse(process.env.STREAMKEEPER_CHAT_WORKER)
  : JAVASCRIPT

const browserTools = ["locate", "sign", "tool"]

/**
 * Only tests that expect a dead writer use short times: on a busy machine they would end healthy
 * runs.
 */
const PROFILES = {
  chat: { startTimeout: 60, browserTools },
  open: { admitsAll: true, startTimeout: 60, browserTools },
  plain: { admitsAll: true, startTimeout: 60 },
  text: { text: true },
  small: { maxBody: 1000, followFor: 0.2, startTimeout: 0.1 },
  beating: { heartbeat: 0.3, browserTools },
  quick: { heartbeat: 1, deadAfter: 3, browserTools },
  queue: { queue: true, browserTools },
  hasty: { queue: true, queueTimeout: 0.1, heartbeat: 0.3 },
}

/** An application that ignores the caller's own MODEL. */
export const withVariables = (variables, command) =>
  new Program(command, { env: { MODEL: undefined, ...variables } })

export class ChatApp {
  #models = new Map()

  async start(...flags) {
    await this.startWithoutWorkers(...flags)
    this.workers = await Promise.all([this.worker(WORKER), this.worker(WORKER)])
    return this
  }

  async startWithoutWorkers(...flags) {
    return this.startWith(await Program.server(...flags).start())
  }

  /** Uses a running server, and starts no workers. */
  async startWith(server) {
    this.server = server
    this.back = await new Relay(() => new URL(this.server.url).origin).start()
    this.streams = `${new URL(this.server.url).origin}/v1/stream`
    this.modelUrl = await serveHttp(serveModels(this.#models))
    this.front = await new Relay(
      (url) => this.workers[/worker=(\d)/.exec(url)?.[1] ?? 0].url,
    ).start()
    return this
  }

  /** Starts a worker. `options` apply to all its profiles. */
  worker(command = JAVASCRIPT, { storage = this.back.url, ...options } = {}) {
    const profiles = Object.entries(PROFILES).map(([name, own]) => [name, { ...own, ...options }])
    const variables = {
      STREAM_URL: `${storage}/v1/stream`,
      MODEL_URL: this.modelUrl,
      PROFILES: JSON.stringify(Object.fromEntries(profiles)),
    }
    return withVariables(variables, command).start()
  }

  async call(verb, args, worker = this.workers[1]) {
    const init = {
      method: "POST",
      headers: { Connection: "close" },
      body: JSON.stringify({ verb, args }),
    }
    const { result, error, message } = await (await fetch(`${worker.url}/call`, init)).json()
    if (error) throw Object.assign(new Error(`${verb}: ${error}: ${message}`), { code: error })
    return result
  }

  chat(user = "ada", id = `chat${this.#models.size}x`) {
    const chat = new TestChat(this, user, id)
    this.#models.set(chat.name.join("/"), chat.model)
    return chat
  }
}

class TestChat {
  model = new Model()

  constructor(app, user, id) {
    Object.assign(this, {
      app,
      id,
      name: ["users", user, id],
      path: `${user}/${encodeURIComponent(id)}`,
    })
    this.stream = `${app.streams}/users/${this.path}`
  }

  url = ({ worker = 0, profile = "chat" } = {}) =>
    `${this.app.front.url}/${profile}/${this.path}?worker=${worker}`
  call = (verb, ...args) => this.app.call(verb, [this.name, ...args])
  load = () => this.call("load")
  last = async () => (await (await fetch(`${this.stream}/history?offset=now-1`)).json())[0]
  /** The names of the chat's streams, below its own name. */
  async streams() {
    const prefix = `${this.name.join("/")}/`
    const listing = await fetch(`${this.app.streams}/?${new URLSearchParams({ prefix })}`)
    return (await listing.json()).streams.map(({ name }) => name.slice(prefix.length))
  }

  /** The stored bytes of the log. */
  async bytes() {
    const { headers } = await fetch(`${this.stream}/history`, { method: "HEAD" })
    return Number(headers.get("stream-bytes"))
  }

  connections = () => this.app.front.openFor(this.path).filter(({ method }) => method === "GET")

  async post(json, where) {
    const init = {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ tab: "raw", ...json }),
    }
    const response = await fetch(this.url(where), init)
    return { ...(await response.json()), status: response.status }
  }

  /** Asks without a tab, and waits for the end record. */
  async turn(id, text, more) {
    const { run } = await this.post({ ...ask(id, text), ...more })
    await becomes(async () => (await this.last())?.end, run ?? "a run")
    return this.last()
  }

  async release() {
    await eventually("the model waits", () => this.model.waiting.length)
    for (const resolve of this.model.waiting.splice(0)) resolve()
  }

  /** Waits until the history has these lines, and all tabs are idle and equal to it. */
  async shows(tabs, expected) {
    await becomes(
      async () => "end" in ((await this.last()) ?? {}) && lines(await this.load()),
      expected,
    )
    const stored = await this.load()
    for (const tab of tabs)
      await becomes(
        async () => ((state) => [state.messages, isBusy(state)])(await tab.state()),
        [stored, false],
      )
    assert.deepEqual(this.model.errors, [])
  }
}

export const isBusy = ({ status }) => status === "submitted" || status === "streaming"
export const question = (id, text) => ({ id, role: "user", parts: [{ type: "text", text }] })
export const ask = (id, text) => ({ kind: "ask", message: question(id, text) })
/** The chunks of a text, and those of a call that waits for the browser or for an approval. */
export const say = (delta) => [
  { type: "text-start", id: "t" },
  { type: "text-delta", id: "t", delta },
  { type: "text-end", id: "t" },
]
export const callOf = (toolCallId, { needsApproval } = {}) => [
  { type: "tool-input-available", toolCallId, toolName: "tool", input: {} },
  ...(needsApproval ? [{ type: "tool-approval-request", toolCallId, approvalId: toolCallId }] : []),
]
export const put = (url, body, headers) =>
  fetch(url, {
    method: "PUT",
    headers: { "Content-Type": "application/json", ...headers },
    body: typeof body === "string" ? body : JSON.stringify(body),
  })

/** A line for each message: its text, and the states of its calls. */
export const lines = (messages) =>
  messages.map(({ parts }) =>
    parts
      .map((part) => part.text ?? (part.toolCallId ? `[${part.state}] ` : ""))
      .join("")
      .trim(),
  )

/** Waits for a value, and shows the difference if it does not come. */
export async function becomes(read, expected, ms = 60_000) {
  const deadline = Date.now() + ms
  for (
    let pause = 10, value;
    !isDeepStrictEqual((value = await read()), expected);
    pause = Math.min(200, 1.5 * pause)
  ) {
    if (Date.now() > deadline) assert.deepEqual(value, expected)
    await new Promise((resolve) => setTimeout(resolve, pause))
  }
}

/** Waits until a tab shows this as its last line. */
export const sees = (tab, line) =>
  becomes(async () => lines((await tab.state()).messages).at(-1), line)

/** Waits for a member of a tab's state. */
export const has = (tab, name, value) => becomes(async () => (await tab.state())[name], value)
