// Carries requests on Node.js by `node:http` and `node:https`, which cost a fraction of `fetch`. The
// modules are loaded at run time, so that bundlers for browsers meet no import of them.

import type { Agent, AgentOptions, IncomingMessage } from "node:http"
import type { Readable } from "node:stream"
import type { Body, Head, Message, Piece, Transfer } from "./carrier.ts"
import type { ReplyHeaders } from "./reply.ts"

/** Time for which an idle connection is kept, unless the header `Keep-Alive` names a shorter one. */
const IDLE_MS = 55_000

/** Time after which a proxy that does not open a tunnel is given up. An abort does not reach it. */
const TUNNEL_MS = 5000

/** Bytes that may wait for their reader before the download pauses. */
const FULL = 1 << 16

/** These headers describe a body. An application may pass on those of its own request. */
const OF_BODY = ["content-length", "transfer-encoding"]

type Decoder = "createGunzip" | "createInflate" | "createBrotliDecompress" | "createZstdDecompress"

/** The functions of `node:zlib` for the encodings that an application may ask for. */
const DECODERS = new Map<string, Decoder>([
  ["gzip", "createGunzip"],
  ["deflate", "createInflate"],
  ["br", "createBrotliDecompress"],
  ["zstd", "createZstdDecompress"],
])

/** The connections of one protocol. */
class Connections {
  readonly module: Pick<typeof import("node:http"), "Agent" | "globalAgent" | "request">
  /** The global agent whose options `#own` has. */
  #model: Agent | undefined
  #own: Agent | undefined

  constructor(isSecure: boolean) {
    this.module = globalThis.process.getBuiltinModule(isSecure ? "node:https" : "node:http")
  }

  /** An agent with the proxy and the certificates that apply to any request of the program. */
  get agent() {
    const { Agent, globalAgent } = this.module
    // The options do not say what the agent of a library does. But with a limit of connections,
    // waiting reads would block all other requests.
    const hasLimit = Math.min(globalAgent.maxSockets, globalAgent.maxTotalSockets) < Infinity
    if (globalAgent.constructor !== Agent && !hasLimit) return globalAgent
    if (globalAgent !== this.#model) this.retire(this.#own)
    this.#model = globalAgent
    return (this.#own ??= new Agent({
      ...optionsOf(globalAgent),
      keepAlive: true,
      timeout: IDLE_MS,
      // Waiting reads must not delay writes.
      maxSockets: Infinity,
      maxTotalSockets: undefined,
    }))
  }

  /** Closes the idle connections of our agent now, and each other one after its request. */
  retire(agent: Agent | undefined) {
    if (!agent || agent !== this.#own) return
    this.#own = undefined
    agent.maxFreeSockets = 0
    for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy()
  }
}

const optionsOf = (agent: Agent & { options?: AgentOptions }) => agent.options

let plain: Connections | undefined
let secure: Connections | undefined

/** The last URL, parsed. Most requests go to the batch route. */
let lastTarget: ReturnType<typeof parseTarget> | undefined

function parseTarget(url: string) {
  const { protocol, hostname, port, pathname, search } = new URL(url)
  return { url, protocol, host: hostname.replace(/^\[|\]$/g, ""), port, path: pathname + search }
}

/** Begins a request, and leaves its body to the caller. */
export function begin(url: string, { method, headers }: Pick<Message, "method" | "headers">) {
  if (lastTarget?.url !== url) lastTarget = parseTarget(url)
  const { protocol, host, port, path } = lastTarget
  const isSecure = protocol === "https:"
  const connections = isSecure
    ? (secure ??= new Connections(true))
    : (plain ??= new Connections(false))
  const { agent } = connections
  const sent: Message["headers"] = { "user-agent": "streamkeeper", ...headers }
  for (const name of OF_BODY) if (name in sent) delete sent[name]
  const request = connections.module.request({
    protocol,
    host,
    port,
    path,
    method,
    headers: sent,
    agent,
    timeout: isSecure ? TUNNEL_MS : undefined,
  })
  // Without a listener, the agent of a library may end a quiet read at its own time limit.
  request.on("timeout", () => {})
  return { request, avoidConnections: () => connections.retire(agent) }
}

export function byNode(url: string, message: Message): Transfer {
  const { method, body } = message
  const { request, avoidConnections } = begin(url, message)
  const head = new Promise<Head>((resolve, reject) => {
    request.on("error", reject)
    request.on("response", (response) => {
      // The server may refuse a body before it has received all of it.
      if (!request.writableFinished) response.on("end", () => request.destroy())
      // Node.js takes a response without a length to end with its connection, even after a HEAD.
      if (method === "HEAD") request.shouldKeepAlive = isPersistent(response)
      const status = response.statusCode ?? 0
      const source = method === "HEAD" || status === 204 ? response : decoded(response)
      const headers = headersOf(response)
      resolve({ status, headers, isDirect: isDirect(response), body: new Download(source) })
    })
  })
  request.end(body)
  return {
    head,
    abort: () => request.destroy(),
    keepProgram(isAwaited) {
      // After the response, the socket may serve another request.
      if (!request.destroyed) request.socket?.[isAwaited ? "ref" : "unref"]()
    },
    avoidConnections,
  }
}

/** A proxy has a connection of its own, so the server would name another port than ours. */
export function isDirect({ headers, socket }: IncomingMessage) {
  const port = headers["stream-peer-port"]
  return port !== undefined && port === String(socket.localPort)
}

const isPersistent = ({ httpVersion, headers }: IncomingMessage) =>
  httpVersion === "1.1" && !/\bclose\b/i.test(headers.connection ?? "")

function headersOf({ headers }: IncomingMessage): ReplyHeaders {
  return {
    get: (name) => headers[name]?.toString() ?? null,
    has: (name) => headers[name] !== undefined,
    keys: () => Object.keys(headers),
  }
}

function decoded(response: IncomingMessage): Readable {
  const encoding = response.headers["content-encoding"]
  const create = encoding && DECODERS.get(encoding.toLowerCase())
  if (!create) return response
  const decoder = globalThis.process.getBuiltinModule("node:zlib")[create]()
  // The decoder reports each error.
  return globalThis.process.getBuiltinModule("node:stream").pipeline(response, decoder, () => {})
}

/** A body that needs no promise for a piece that has arrived. */
class Download implements Body {
  onPiece: Body["onPiece"]
  #source: Readable
  #pieces: Piece[] = []
  #bytes = 0
  #error: Error | undefined
  #reader: { resolve(piece: Piece): void; reject(error: Error): void } | undefined

  constructor(source: Readable) {
    this.#source = source
    source.on("data", (value: Uint8Array) => this.#push({ value }))
    source.on("end", () => this.#push({}))
    source.on("error", (error) => {
      // The message of Node.js would read as if the application's signal had fired.
      const isCut = error.message === "aborted"
      this.#error = isCut ? new Error("the other side has closed the connection") : error
      this.#reader?.reject(this.#error)
    })
  }

  read() {
    const piece = this.#pieces.shift()
    if (piece) return piece
    if (this.#error) throw this.#error
    this.#bytes = 0
    this.#source.resume()
    return new Promise<Piece>((resolve, reject) => (this.#reader = { resolve, reject }))
  }

  #push(piece: Piece) {
    const reader = this.#reader
    if (reader && this.onPiece && piece.value) return this.onPiece(piece.value)
    this.#reader = undefined
    if (reader) return reader.resolve(piece)
    this.#pieces.push(piece)
    this.#bytes += piece.value?.length ?? 0
    if (this.#bytes > FULL) this.#source.pause()
  }
}
