// The Node.js worker. `POST /NAME/TOKENS` makes an answer, and `GET` reads one that another process
// writes.

import { createServer } from "node:http"
import { createRequire } from "node:module"
import { setTimeout as sleep } from "node:timers/promises"
import { dueAt, now, token } from "../tokens.js"

const load = createRequire(`${process.env.SDK}/js/package.json`)
const headers = { "Content-Type": "text/event-stream" }
const THINK_MICROS = 1000 * Number(process.env.THINK_MS)
const OPENING = 'data: {"type":"start"}\n\ndata: {"type":"text-start","id":"0"}\n\n'

/** @param {number} tokens */
async function* model(tokens, opening = "") {
  if (opening) yield Buffer.from(opening)
  const start = now() + THINK_MICROS
  for (let n = 0; n < tokens; n++) {
    const wait = dueAt(start, n) - now()
    if (wait > 0) await sleep(Math.ceil(wait / 1000))
    yield Buffer.from(token(n, dueAt(start, n)))
  }
}

/**
 * @typedef {AsyncIterable<Uint8Array | string> | null} Body
 * @typedef {(name: string, tokens: number, auth?: string) => Body | Promise<Body>} Route
 * @type {Record<string, () => Promise<Record<string, Route>>>}
 */
const stores = {
  async streamkeeper() {
    /** @type {typeof import("streamkeeper/answers")} */
    const { createAnswers } = load("streamkeeper/answers")
    const shared = createAnswers({ runAhead: process.env.VARIANT === "ahead" })
    return {
      async POST(name, tokens, auth) {
        const answers = auth ? createAnswers({ auth }) : shared
        const answer = () => new Response(ReadableStream.from(model(tokens)), { headers })
        return (await answers.keep([name, "answer"], answer)).body
      },
      GET: async (name) => (await shared.resume([name, "answer"])).body,
    }
  },

  async resumable() {
    const { createClient } = await import("redis")
    const { createResumableStreamContext } = await import("resumable-stream")
    const connect = () => createClient({ url: process.env.STREAM_URL }).connect()
    const context = createResumableStreamContext({
      waitUntil: null,
      publisher: await connect(),
      subscriber: await connect(),
    })
    return {
      POST: (name, tokens) =>
        context.createNewResumableStream(name, () =>
          ReadableStream.from(model(tokens)).pipeThrough(new TextDecoderStream()),
        ),
    }
  },

  async redis() {
    const { createClient } = await import("redis")
    const redis = await createClient({ url: process.env.STREAM_URL }).connect()
    return {
      async *POST(name, tokens) {
        for await (const event of ReadableStream.from(model(tokens))) {
          await redis.xAdd(name, "*", { event })
          yield event
        }
      },
      async *GET(name, tokens) {
        // A blocked read occupies its connection.
        const connection = await redis.duplicate().connect()
        for (let id = "0"; tokens > 0;) {
          const reply = await connection.xRead({ key: name, id }, { BLOCK: 0 })
          const [{ messages }] =
            /** @type {{ messages: { id: string, message: { event: string } }[] }[]} */ (reply)
          yield messages.map(({ message }) => message.event).join("")
          id = messages[messages.length - 1].id
          tokens -= messages.length
        }
        connection.destroy()
      },
    }
  },
}

/**
 * @param {Record<string, Route>} routes
 * @returns {import("node:http").RequestListener}
 */
const serveAnswers =
  (routes) =>
  async ({ method = "", url = "", headers: { authorization } }, response) => {
    const [, name, tokens] = url.split("/")
    const body = await routes[method](name, Number(tokens), authorization)
    response.writeHead(200, headers)
    for await (const piece of body ?? []) response.write(piece)
    response.end()
  }

/**
 * The same paths are the route of a chat.
 * @returns {Promise<import("node:http").RequestListener>}
 */
async function serveChats() {
  /** @type {typeof import("streamkeeper/chats")} */
  const { createChats, pipe } = load("streamkeeper/chats")
  const chats = createChats()
  return async (request, response) => {
    const [, name, tokens] = `${request.url}`.split(/[/?]/)
    const answer = () =>
      new Response(ReadableStream.from(model(Number(tokens), OPENING)), { headers })
    await pipe(await chats.handle([name, "chat"], request, answer), response)
  }
}

const [store, port] = process.argv.slice(2)
const listener = store === "chats" ? await serveChats() : serveAnswers(await stores[store]())
createServer(listener).listen({ host: "127.0.0.1", port: Number(port), backlog: 4096 })
