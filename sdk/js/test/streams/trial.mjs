// One trial of sdk/cases/readers.json. Each step is a method of `Trial`.

import assert from "node:assert/strict"
import { generateKeyPairSync, sign } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { Program, eventually, newFolder, randomOf, serveHttp } from "../kit/index.mjs"
import { Network } from "./network.mjs"
import { SecureNetwork } from "./secure-network.mjs"

const JSON_TYPE = "application/json"
const WORDS = [
  "Grüße",
  "😀",
  "日本",
  "\r",
  "\r\n",
  "\n\n",
  " ",
  "\ufeff",
  "data: 0 ",
  "null ",
  '"\\',
]

/** The server accepts a token for so many seconds after its expiry. */
const LEEWAY = 60
const SHORT_TOKEN_SECONDS = 3

const { publicKey, privateKey } = generateKeyPairSync("ed25519")
const encoded = (value) => Buffer.from(JSON.stringify(value)).toString("base64url")

function token(seconds, scope = "*:*") {
  const exp = Math.floor(Date.now() / 1000) - LEEWAY + seconds
  const claims = { iss: "https://app.example", aud: "app", sub: "ada", scope, exp }
  const text = `${encoded({ alg: "EdDSA", kid: "k" })}.${encoded(claims)}`
  return `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`
}

const VALID = token(3600)
const TOKENS = {
  valid: () => VALID,
  short: () => token(SHORT_TOKEN_SECONDS),
  expired: () => token(-10),
  expiredOnce: () => token(-10),
  foreign: () => token(3600, "read:other/"),
  down: () => undefined,
}

export function startServer() {
  const jwks = join(newFolder(), "jwks.json")
  const keys = [{ ...publicKey.export({ format: "jwk" }), kid: "k" }]
  writeFileSync(jwks, JSON.stringify({ keys }))
  const login = ["--jwks", jwks, "--jwt-issuer", "https://app.example", "--jwt-audience", "app"]
  return Program.server(...login, "--jwt-token-grants").start()
}

function newNetwork() {
  const { STREAMKEEPER_TRIALS_CERT: cert, STREAMKEEPER_TRIALS_KEY: key } = process.env
  return cert ? new SecureNetwork({ cert, key }) : new Network()
}

export class Trial {
  /** What the reader must deliver, and has delivered: messages, or else single bytes. */
  #expected = []
  #delivered = []
  #statuses = []
  #tokens = "valid"
  #tokenRequests = 0
  /** The bytes of a character that the last append has split. */
  #rest = Buffer.alloc(0)
  #reader

  /** `startReader` takes a job, and a function that receives the reader's reports. */
  constructor(row, number, server, startReader) {
    this.row = row
    this.name = `trials/${number}`
    this.type = row.type ?? JSON_TYPE
    this.random = randomOf(row.name)
    this.server = server
    this.startReader = startReader
  }

  async run() {
    if (this.row.steps.some(([step]) => step === "restart")) this.server = await startServer()
    this.network = await newNetwork().start(this.server)
    this.tokenUrl = await serveHttp((_, response) => {
      const issued = TOKENS[this.#tokens]()
      this.#tokenRequests++
      if (this.#tokens === "expiredOnce") this.#tokens = "valid"
      response.writeHead(issued ? 200 : 502).end(issued)
    })
    await this.create()
    for (const [step, ...values] of this.row.steps) await this[step](...values)
    await this.end()
    assert.equal(this.#reader.end, this.row.error ?? "closed", this.#reader.message)
    assert.deepEqual(this.#delivered, this.#expected)
    if (!this.row.reports) return
    assert.ok(this.#statuses.includes(this.row.reports), `it has reported ${this.#statuses}`)
    assert.equal(this.#statuses.at(-1), "connected")
  }

  // The reader.

  start(offset = this.row.offset) {
    const { many = false, query, waitForStream = false, idleMs = 30_000 } = this.row
    const base = `${this.network.url}/v1/stream`
    const { name, tokenUrl } = this
    const reader = (this.#reader = {})
    const isJson = this.type === JSON_TYPE
    const job = { base, name, query, isJson, many, offset, waitForStream, idleMs, tokenUrl }
    this.startReader(job, (report) => reader === this.#reader && this.#take(report))
  }

  #take({ status, messages = [], text = "", base64 = "", ...state }) {
    if (status) this.#statuses.push(status)
    const isText = this.type.startsWith("text/") && !this.row.hasOnlyBytes
    const bytes = isText ? Buffer.from(text) : Buffer.from(base64, "base64")
    for (const item of [...messages, ...bytes]) this.#delivered.push(item)
    Object.assign(this.#reader, state)
  }

  /** Waits for a condition, unless the reader ends first. */
  async #until(what, holds) {
    await eventually(what, () => holds() || this.#reader.end, 45_000)
    assert.ok(holds(), `before ${what}, it has ended with ${JSON.stringify(this.#reader)}`)
  }

  receive() {
    // A reader of text keeps the beginning of a split character.
    const written = Buffer.from(this.#rest.length ? this.#expected : [])
    const whole = new TextDecoder("utf-8", { ignoreBOM: true }).decode(written, { stream: true })
    const isSplit = this.#rest.length && !this.row.hasOnlyBytes
    const count = isSplit ? Buffer.byteLength(whole) : this.#expected.length
    return this.#until("all data", () => this.#delivered.length >= count && this.#reader.offset)
  }

  listen = () => this.#until("a live read", () => this.network.isListening)
  end = () => this.#until("the end", () => this.#reader.end)

  async writeAndReload(count) {
    for (let round = 0; round < count; round++) {
      await this.write(1)
      await this.receive()
      this.start(this.#reader.offset)
    }
  }

  // The stream.

  async #send(method, body, more) {
    const headers = { authorization: `Bearer ${VALID}`, "content-type": this.type, ...more }
    const url = `${this.server.url}/v1/stream/${this.name}`
    const response = await fetch(url, { method, body, headers })
    assert.ok(response.ok, `${method}: ${await response.text()}`)
    return response
  }

  create = () => this.#send("PUT")
  delete = () => this.#send("DELETE")

  async close() {
    if (this.#rest.length) await this.#appendBytes(this.#rest)
    await this.#send("POST", undefined, { "stream-closed": "true" })
  }

  /** Appends generated messages. Text is split at any byte. */
  async write(count) {
    for (let round = 0; round < count; round++) {
      const words = Array.from({ length: 4 }, () => this.random.pick(WORDS)).join("")
      if (this.type === JSON_TYPE) {
        const message = this.random.pick([words, words, { words }, [0, null], 0, null, false])
        this.#expected.push(message)
        await this.#send("POST", JSON.stringify([message]))
      } else if (this.type.startsWith("text/")) {
        const bytes = Buffer.concat([this.#rest, Buffer.from(`${words}😀`)])
        const end = bytes.length - this.random(4)
        this.#rest = bytes.subarray(end)
        await this.#appendBytes(bytes.subarray(0, end))
      } else await this.#appendBytes(this.#noise(1 + this.random(20)))
    }
  }

  async writeMuch(size) {
    for (let written = 0; written < size; written += 8000)
      await this.#appendBytes(Buffer.alloc(8000, this.#noise(7)))
  }

  #noise = (length) => Buffer.from(Array.from({ length }, () => this.random(256)))

  #appendBytes(bytes) {
    this.#expected.push(...bytes)
    return this.#send("POST", bytes)
  }

  writeUnwanted = () => this.#send("POST", '{"wanted":false}')

  /** Their blanks are `null` and `0`, with spaces. */
  async writeErased() {
    await this.#send("POST", '["secret", 42]')
    await this.#send("PATCH", undefined, { "stream-erase": "now-2..now" })
  }

  /** Appends a message, and drops it with all earlier ones. */
  async trim() {
    const { headers } = await this.#send("POST", '"dropped"')
    const earliest = headers.get("stream-next-offset")
    await this.#send("PATCH", undefined, { "stream-earliest-offset": earliest })
  }

  // Faults.

  async restart(...flags) {
    const { commandFor } = this.server
    await this.server.kill()
    this.server.commandFor = (address) => [...commandFor(address), ...flags]
    await this.server.start()
  }

  cut = () => this.network.cut()
  silence = () => this.network.silence()
  buffer = (part) => (this.network.buffered = part)
  cutAtRandom = (most) => (this.network.budget = () => this.random(most))
  pass = () => (this.network.answer = undefined)

  answer(response) {
    this.network.answer = response
    this.network.cut()
    this.count()
  }

  tokens(kind) {
    this.#tokens = kind
    this.#tokenRequests = 0
  }

  /** Waits until the short tokens that were issued so far have expired. */
  expire() {
    const end = Date.now() + 1000 * (SHORT_TOKEN_SECONDS + 1)
    return this.#until("the expiry", () => Date.now() > end)
  }

  // Requests, since the last `count` or `answer`.

  count = () => (this.network.requests = [])
  retry = (count) => this.#until("the retries", () => this.network.requests.length >= count)
  tokenRequests = (count) => this.#until("new tokens", () => this.#tokenRequests >= count)

  requests(most) {
    assert.ok(this.network.requests.length <= most, `${this.network.requests.length} requests`)
  }

  pauses(leastMs) {
    const { requests } = this.network
    const pauses = requests.slice(1).map((time, at) => time - requests[at])
    assert.ok(Math.min(...pauses) >= leastMs - 10, `pauses of ${pauses} ms`)
  }
}
