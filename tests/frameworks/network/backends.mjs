// The same application with each package. `serve(call, client)` handles one request, and returns the
// function with which the client disconnects.
//
// A call has the `verb` ask, resume or stop. A step of the model is a text, milliseconds to wait, or
// null to throw. The client receives `head(status, headers)`, `data(bytes)` and `end(isBroken)`.

import { spawn } from "node:child_process"
import { createRequire } from "node:module"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { now, sleep } from "./clock.mjs"
import { request as requestStore, storeFetch } from "./store.mjs"

const SDK = process.env.STREAMKEEPER_BACKEND_SDK ?? join(import.meta.dirname, "../../../sdk")
const { createAnswers } = createRequire(join(SDK, "js/package.json"))("streamkeeper/answers")

async function* model(steps, signal) {
  for (const step of steps) {
    if (signal.aborted) return
    if (step === null) throw new Error("the model has failed")
    if (typeof step === "number") await sleep(step)
    else yield Buffer.from(step)
  }
}

function route({ verb, worker, name, options, headers, type, steps, delayMs, omitsRequest }) {
  const { hasHook, lastEvent, ...given } = options
  const answers = createAnswers({
    ...given,
    url: "http://127.0.0.1/v1/stream",
    headers: { "X-Worker": worker },
    fetch: storeFetch,
    onError() {},
    onEnd: hasHook ? () => {} : undefined,
    lastEvent: lastEvent && (() => lastEvent.replace("TIME", now)),
  })
  if (verb === "stop") return answers.stop(name)
  if (verb === "resume") return answers.resume(name, { headers })
  async function answer({ signal }) {
    await sleep(delayMs)
    return new Response(ReadableStream.from(model(steps, signal)), { headers: { "Content-Type": type } })
  }
  return answers.keep(name, answer, omitsRequest ? {} : { headers })
}

export const javascript = {
  serve(call, client) {
    const responded = route(call).then((response) => {
      client.head(response.status, Object.fromEntries(response.headers))
      return response.body?.getReader()
    })
    async function relay(reader) {
      for (let piece = await reader?.read(); piece?.value; piece = await reader.read()) client.data(piece.value)
    }
    responded.then(relay).then(
      () => client.end(false),
      () => client.end(true),
    )
    return () => responded.then((reader) => reader?.cancel()).catch(() => {})
  },
}

/** Runs backend.py, which advances only in `step`. */
export class Python {
  #child = spawn(process.env.STREAMKEEPER_PYTHON ?? "python3", [join(import.meta.dirname, "backend.py")], {
    env: { ...process.env, PYTHONPATH: join(SDK, "python") },
    stdio: ["pipe", "pipe", "inherit"],
  })
  #lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]()
  #unsent = []
  #clients = []
  #timerAt = 0

  serve(call, client) {
    const id = this.#clients.push(client) - 1
    this.#unsent.push(["serve", id, call])
    return () => this.#unsent.push(["leave", id])
  }

  get wakeAt() {
    return this.#unsent.length ? 0 : this.#timerAt
  }

  async step(time) {
    this.#child.stdin.write(`${JSON.stringify([time, this.#unsent.splice(0)])}\n`)
    const [wakeAt, messages] = JSON.parse((await this.#lines.next()).value)
    this.#timerAt = wakeAt ?? Infinity
    for (const [kind, id, ...values] of messages) {
      if (kind === "store") this.#store(id, ...values)
      else if (kind === "data") this.#clients[id].data(Buffer.from(values[0], "latin1"))
      else this.#clients[id][kind](...values)
    }
  }

  async #store(id, method, url, headers, body) {
    const reply = await requestStore(method, url, headers, Buffer.from(body, "latin1"))
    this.#unsent.push(["reply", id, reply && { ...reply, body: reply.body.toString("latin1") }])
  }

  end() {
    this.#child.kill()
  }
}
