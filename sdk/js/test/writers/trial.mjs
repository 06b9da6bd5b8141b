// One trial of a writer: a server, a proxy, and the writer's adapter as a child process. The public
// methods are the steps of sdk/cases/writers.json.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { cpSync, renameSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { EAGER, Program, eventually, newFolder, randomOf } from "../kit/index.mjs"
import { Network } from "./network.mjs"

/** The lines of a job. */
const COUNT = 400
const PATH = "/v1/stream/jobs/1"
const LIMIT_MS = 90_000

const lineOf = (n, text = `line ${n} é`) => `${JSON.stringify({ n, text })}\n`

/** The requests at which a fault can happen, besides the one that has a certain line. */
const MOMENTS = {
  create: ({ method }) => method === "PUT",
  claim: ({ method, body }) => method === "POST" && !body.length,
  close: ({ headers, body }) => headers["stream-closed"] || body.includes('"close":true'),
}

export class Trial {
  #row
  #command
  #folder = newFolder()
  #keys = join(this.#folder, "keys.json")
  #tokenFile = join(this.#folder, "token")
  #ownKey
  #token
  #server
  #network
  /** A real proxy before the network. */
  #front
  #jobs = []
  #count = COUNT
  #faults = []
  /** The request of the current fault. */
  #request
  #answered = 0
  #continued = Promise.withResolvers()

  constructor(row, command) {
    this.#row = row
    this.#command = command
  }

  async run() {
    this.#ownKey = this.#createKey("*:*")
    this.grant("*:*")
    this.#server = await Program.server("--keys", this.#keys, ...(this.#row.flags ?? [])).start()
    this.#network = await new Network().start(this.#server)
    this.#network.passesLines = this.#row.isLive
    try {
      this.#front = await this.#row.startFront?.(this.#network.url)
      const late = sleep(LIMIT_MS, "late", { ref: false })
      assert.notEqual(await Promise.race([this.#take(this.#row.steps), late]), "late", "it hangs")
      const hasMissed = this.#faults.some(({ done }) => !done)
      assert.ok(!hasMissed, "a fault has not happened")
    } catch (error) {
      const said = [error.message, ...this.#jobs.map(({ errors }) => errors)]
      throw new Error(said.join("\n"), { cause: error })
    } finally {
      for (const { child } of this.#jobs) child.kill("SIGKILL")
      this.#network.stop()
      await this.#front?.kill()
      await this.#server.kill()
    }
  }

  async #take(steps) {
    for (const [name, ...values] of steps) await this[name](...values)
  }

  // The job

  /**
   * Starts the adapter. Its lines arrive in groups. The one at `large` has 3 MiB. Those from
   * `withheld` on wait for SIGCONT, so that a slow job cannot send them in an earlier append.
   */
  start({ group = 20, pauseMs = 50, large, withheld } = {}) {
    this.#spawn(async (input) => {
      for (let n = 0; n < COUNT; n++) {
        if (n === withheld) await this.#continued.promise
        input.write(n === large ? lineOf(n, "x".repeat(3 << 20)) : lineOf(n))
        if ((n + 1) % group === 0) await sleep(pauseMs)
      }
    })
  }

  /** Runs the job again with other lines, which it must refuse. */
  async refusesOtherLines() {
    this.#spawn((input) => {
      for (let n = 0; n < COUNT; n++) input.write(lineOf(n, "other"))
    })
    await this.#assertFails(this.#jobs.at(-1), ["other_input"])
  }

  #spawn(feed) {
    const [program, ...words] = this.#command
    const home = newFolder(this.#folder)
    const env = {
      ...process.env,
      HOME: home,
      XDG_STATE_HOME: home,
      STREAM: (this.#front ?? this.#network).url + PATH,
      CONTENT_TYPE: this.#row.type,
      TOKEN_FILE: this.#tokenFile,
      REQUEST_SECONDS: "3",
      ...(this.#row.isLive && { LIVE: "eager", ...EAGER }),
    }
    const child = spawn(program, words, { env, stdio: ["pipe", "ignore", "pipe"] })
    const job = { child, errors: "", exit: once(child, "close").then(([code]) => code) }
    child.stdin.on("error", () => {})
    child.stderr.on("data", (text) => (job.errors = (job.errors + text).slice(-1500)))
    this.#jobs.push(job)
    // The input begins with the adapter's first request, so that a slow start changes no batch.
    const seen = this.#network.requests
    eventually("a request", () => this.#network.requests > seen, 10_000)
      .catch(() => {})
      .then(() => feed(child.stdin))
      .then(() => child.stdin.end())
  }

  /** Sends a signal to the first job. */
  signal(name) {
    this.#jobs[0].child.kill(name)
    if (name === "SIGCONT") this.#continued.resolve()
  }

  /** Offers 128 MiB, while for 6 s each append takes 2 s. At most 48 MiB may wait. */
  async flood() {
    const text = "x".repeat(256 << 10)
    let isSlow = true
    this.#count = 0
    this.#network.route = async (request) => {
      if (isSlow && request.body.length > 1000) await sleep(2000)
      await request.pass()
    }
    this.#spawn(async (input) => {
      setTimeout(() => (isSlow = false), 6000)
      while (isSlow && this.#count < 512)
        await new Promise((done) => input.write(lineOf(this.#count++, text), done))
    })
    while (isSlow) {
      await sleep(250)
      const offered = this.#count * text.length
      const stored = Number((await this.#direct("HEAD")).headers.get("stream-bytes"))
      assert.ok(offered - stored <= 48 << 20, "more than 48 MiB wait in the writer")
    }
  }

  // The network

  /** Takes these steps at the first request that has this line, or at one of the `MOMENTS`. */
  at(moment, ...steps) {
    const line = new RegExp(`n\\\\?": ?${moment},`)
    const matches = MOMENTS[moment] ?? (({ body }) => line.test(body.toString("latin1")))
    const before = this.#network.route
    const fault = {}
    this.#faults.push(fault)
    this.#network.route = (request) => {
      if (fault.done || !matches(request)) return before(request)
      this.#request = request
      fault.done = this.#take(steps)
      return fault.done.catch(() => {})
    }
  }

  /** Waits for the end of the last fault. */
  async afterFault() {
    const fault = this.#faults.at(-1)
    await eventually("the fault happens", () => Boolean(fault.done))
    await fault.done
  }

  forward = () => this.#request.forward()
  reply = () => this.#request.reply()
  pass = () => this.#request.pass()
  cut = () => this.#request.cut()
  wait = (ms) => sleep(ms)

  /** Keeps the request in the network, until `deliver`. */
  hold() {
    this.held = this.#request
  }

  deliver = () => this.held.forward()

  /** The proxy responds to this request, and for a while to all others. */
  async answer({ status, type, body, retryAfter }, ms = 0) {
    const headers = { "content-type": type, ...(retryAfter && { "retry-after": retryAfter }) }
    const before = this.#network.route
    this.#network.route = (request) => {
      this.#answered++
      request.reply({ status, headers, body })
    }
    this.#network.route(this.#request)
    await sleep(ms)
    this.#network.route = before
  }

  /** The limit applies to each of the requests that the writer sends at once. */
  answeredAtMost(each) {
    const limit = each * this.#row.requestsInFlight
    assert.ok(this.#answered <= limit, `the proxy has refused ${this.#answered} requests`)
  }

  /** The proxy refuses larger bodies, as nginx does. */
  limitBodies(bytes) {
    const refusal = { status: 413, headers: { "content-type": "text/html" }, body: "<h1>413</h1>" }
    const before = this.#network.route
    this.#network.route = (request) =>
      request.body.length > bytes ? request.reply(refusal) : before(request)
  }

  /** Each connection breaks at a generated byte of its requests or of its responses. */
  cutAtRandom(limits) {
    const random = randomOf(this.#row.name)
    this.#network.budget = () => {
      const [direction, bytes] = random.pick(Object.entries(limits))
      return { [direction]: random(bytes) }
    }
  }

  wasCut() {
    assert.ok(this.#network.cuts > 0, "no connection has broken")
  }

  // The server

  killServer = () => this.#server.kill()
  startServer = () => this.#server.start()
  create = () => this.#direct("PUT")
  delete = () => this.#direct("DELETE")
  close = () => this.#direct("POST", { "stream-closed": "true" })

  async backUp() {
    await this.killServer()
    cpSync(this.#server.data, join(this.#folder, "backup"), { recursive: true })
    await this.startServer()
  }

  async restore() {
    await this.killServer()
    rmSync(this.#server.data, { recursive: true })
    cpSync(join(this.#folder, "backup"), this.#server.data, { recursive: true })
    await this.startServer()
  }

  /** Gives the job a new key, but only when the server knows it: the job may send at any time. */
  async grant(grant) {
    const token = this.#createKey(grant)
    if (this.#server) await this.#reloadKeys(token, (status) => status !== 401)
    this.#token = token
    writeFileSync(`${this.#tokenFile}.new`, token)
    renameSync(`${this.#tokenFile}.new`, this.#tokenFile)
  }

  /** Revokes the job's key, after giving it a new one if `isRenewed`. */
  async revoke(isRenewed) {
    const old = this.#token
    if (isRenewed) await this.grant("*:*")
    const ids = Program.run("key", "list", "--keys", this.#keys).match(/\b[0-9a-f]{12}\b/g)
    const id = ids.find((each) => old.includes(each))
    Program.run("key", "revoke", "--keys", this.#keys, id)
    await this.#reloadKeys(old, (status) => status === 401)
  }

  #createKey(grant) {
    return Program.run("key", "create", "--keys", this.#keys, "--grant", grant).trim()
  }

  async #reloadKeys(token, isExpected) {
    process.kill(this.#server.pid, "SIGHUP")
    const ask = () => this.#direct("HEAD", { authorization: `Bearer ${token}` })
    await eventually("the server has read its keys", async () => isExpected((await ask()).status))
  }

  #direct(method, own = {}, query = "") {
    const headers = {
      "content-type": this.#row.type,
      authorization: `Bearer ${this.#ownKey}`,
      connection: "close",
      ...own,
    }
    return fetch(this.#server.url + PATH + query, { method, headers })
  }

  // The outcome

  /** The last job must succeed, and the stream must be exact and closed. */
  async succeeds() {
    assert.equal(await this.#jobs.at(-1).exit, 0, "the job has failed")
    await this.afterFaults()
    await this.holds(this.#count, this.#count, "closed")
  }

  /** The first job must fail, with one of these codes if its adapter prints them. */
  async fails(...codes) {
    await this.#assertFails(this.#jobs[0], codes)
  }

  async #assertFails(job, codes) {
    assert.notEqual(await job.exit, 0, "the job reports success")
    if (this.#row.printsCodes)
      assert.match(job.errors, new RegExp(`^code: (${codes.join("|")})$`, "m"))
    await this.afterFaults()
  }

  async afterFaults() {
    await Promise.all(this.#faults.map(({ done }) => done))
  }

  /** The stream must contain the first `least` to `most` lines, and nothing else. */
  async holds(least, most, state = "open") {
    const response = await this.#direct("GET", {}, "?page-size=all")
    const body = response.ok ? await response.text() : ""
    const messages = body.startsWith("[")
      ? JSON.parse(body)
      : (body.match(/.+\n?/g) ?? []).map(JSON.parse)
    const wrong = messages.findIndex(
      ({ n, text }, at) => n !== at || !/^x+$|^line \d+ é$/.test(text),
    )
    assert.equal(wrong, -1, `message ${wrong} is line ${messages[wrong]?.n}`)
    const { length } = messages
    assert.ok(least <= length && length <= most, `the stream has ${length} messages`)
    const found = response.headers.has("stream-closed") ? "closed" : "open"
    assert.match(response.ok ? found : "missing", new RegExp(`^(${state})$`))
  }
}
