// Shared by the tests of answers: apps/minimal as a process, and a client of its routes that notes all that it
// gets.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { cpSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { IS_LONG, Program, eventually } from "../../../sdk/js/test/kit/index.mjs"

export const example = join(import.meta.dirname, "apps/minimal")

/** With `STREAMKEEPER_LONG` the tests use the default times of the packages, and take minutes. */
export const TIMES = IS_LONG ? {} : { HEARTBEAT: "0.5", DEAD_AFTER: "4" }

/** Starts a worker of the example with these variables, and the model of `model.mjs`. */
export function startApplication(env) {
  const node = [process.execPath, "--import", join(import.meta.dirname, "hooks.mjs"), join(example, "server.js")]
  return new Program(node, { env }).start()
}

/** The block of code in a guide to answers that contains a text. */
export function blockOf(text, page = "devices") {
  const guide = readFileSync(join(import.meta.dirname, `../../../docs/ai/answers-${page}.md`), "utf8")
  const blocks = [...guide.matchAll(/^```\w+\n([^]*?)^```$/gm)].map(([, block]) => block)
  return blocks.find((block) => block.includes(text)) ?? assert.fail(`the guide has no block with ${text}`)
}

/** Copies the npm package into an application. Through a link, its hook would not find the application's React. */
export function installPackage(folder) {
  const filter = (path) => !/\/js\/(node_modules|test)$/.test(path)
  cpSync(join(import.meta.dirname, "../../../sdk/js"), join(folder, "node_modules/streamkeeper"), {
    recursive: true,
    filter,
  })
}

/** The text of the scripted model. */
export const words = (tag, count) => Array.from({ length: count }, (_, word) => `${tag}${word} `).join("")

/** Waits until a program has printed a line. */
export const prints = (program, line) => eventually(line, () => program.log.includes(`${line}\n`))

export const question = (text) => ({ id: randomUUID(), role: "user", parts: [{ type: "text", text }] })

/**
 * Reads a response in the format of the AI SDK. `end` is finished, stopped, replaced, error, broken (the connection) or
 * left.
 */
export class Reader {
  text = ""
  #left = new AbortController()

  constructor(url, init) {
    this.done = this.#read(url, init).then(
      () => (this.end ??= "cut"),
      () => (this.end ??= this.#left.signal.aborted ? "left" : "broken"),
    )
  }

  /** Waits for so many words. */
  async has(count) {
    await eventually(`${count} words`, () => this.text.split(" ").length > count || this.end)
    assert.ok(this.text.split(" ").length > count, `it has ended (${this.end}, ${this.error}) after "${this.text}"`)
    return this
  }

  async leave() {
    this.#left.abort()
    await this.done
  }

  /** The end and the text, when the response has ended. */
  async result() {
    return [await this.done, this.text]
  }

  async #read(url, init) {
    const response = await fetch(url, { ...init, signal: this.#left.signal })
    this.status = response.status
    if (response.status !== 200) {
      this.error = await response.text()
      this.end = response.status === 204 ? "none" : "error"
      return
    }
    let rest = ""
    for await (const piece of response.body.pipeThrough(new TextDecoderStream())) {
      const blocks = (rest + piece).split("\n\n")
      rest = blocks.pop()
      for (const block of blocks) this.#note(block)
    }
  }

  #note(block) {
    this.lastId = /^id: (.*)$/m.exec(block)?.[1] ?? this.lastId
    const data = /^data: (\{.*)$/m.exec(block)?.[1]
    if (!data) return
    const event = JSON.parse(data)
    if (event.type === "text-delta") this.text += event.delta
    if (event.type === "finish") this.end ??= "finished"
    if (event.type === "abort") this.end ??= event.reason
    if (event.type === "error") [this.end, this.error] = [this.end ?? "error", event.errorText]
  }
}

/** One chat of one user. Each call names the worker, or the proxy, that gets the request. */
export class Chat {
  constructor(user = "ada", id = randomUUID()) {
    this.id = id
    this.headers = { Cookie: `session=${user}`, "Content-Type": "application/json" }
  }

  /** Sends a question, or all messages. */
  ask(worker, messages) {
    return this.post(worker, { messages: typeof messages === "string" ? [question(messages)] : messages })
  }

  /** Sends a body with these members. */
  post({ url }, members) {
    const body = JSON.stringify({ id: this.id, trigger: "submit-message", ...members })
    return new Reader(`${url}/api/chat`, { method: "POST", headers: this.headers, body })
  }

  resume({ url }, lastId) {
    const headers = { ...this.headers, ...(lastId && { "Last-Event-ID": lastId }) }
    return new Reader(`${url}/api/chat/${this.id}/stream`, { headers })
  }

  async stop({ url }) {
    const { status } = await fetch(`${url}/api/chat/${this.id}/stop`, { method: "POST", headers: this.headers })
    assert.equal(status, 204)
  }

  async messages({ url }) {
    return (await fetch(`${url}/api/chat/${this.id}`, { headers: this.headers })).json()
  }

  /** The texts of the saved messages. */
  async history(worker) {
    return (await this.messages(worker)).map(({ parts }) => parts.map((part) => part.text ?? "").join(""))
  }
}

/** The text of a model.js that exports one of the models of model.mjs. */
export const modelFile = (name) => `export { ${name} as model } from "${new URL("model.mjs", import.meta.url)}"`
