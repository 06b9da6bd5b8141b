// The functions of `streamkeeper/answers` with a real server, without a framework.

import assert from "node:assert/strict"
import { generateKeyPairSync, randomUUID, sign as signBytes } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { gzipSync } from "node:zlib"
import { DurableStreamTestServer } from "streamkeeper"
import { AnswerError, createAnswers, sign } from "streamkeeper/answers"
import { Program, eventually, newFolder, serveHttp } from "./kit/index.mjs"

const folder = newFolder()
const keys = join(folder, "keys.json")
const createKey = (grant) =>
  Program.run("key", "create", "--keys", keys, "--sign", "--grant", grant).trim()
const [auth, readKey, blindKey] = ["*:*", "read:*", "create,append,close:*"].map(createKey)

const issuer = generateKeyPairSync("ed25519")
const jwks = join(folder, "jwks.json")
writeFileSync(jwks, JSON.stringify({ keys: [issuer.publicKey.export({ format: "jwk" })] }))
const login = ["--jwt-issuer", "https://login.example", "--jwt-audience", "streams", "--jwks", jwks]

/** An ordinary login token, without grants. */
function tokenOf(sub) {
  const claims = {
    iss: "https://login.example",
    aud: "streams",
    sub,
    exp: Math.floor(Date.now() / 1000) + 600,
  }
  const text = [{ alg: "EdDSA", typ: "JWT" }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".")
  return `${text}.${signBytes(null, Buffer.from(text), issuer.privateKey).toString("base64url")}`
}

const server = await Program.server(
  "--keys",
  keys,
  ...login,
  "--jwt-grant",
  "create,append,close,read,delete:users/{sub}/",
).start()
const url = `${server.url}/v1/stream`
const unexpected = []
after(async () => {
  const errors = [...unexpected]
  await Program.endAll()
  assert.deepEqual(errors, [])
})

const create = (options) =>
  createAnswers({ url, auth, onError: (error) => unexpected.push(error), ...options })
const { keep, load, resume, stop } = create()
const http = (name, method, headers, body) =>
  fetch(`${url}/${name}`, {
    method,
    headers: { Authorization: `Bearer ${auth}`, ...headers },
    body,
  })
const sse = (body, headers) =>
  new Response(body, { headers: { "Content-Type": "text/event-stream", ...headers } })
const never = () => assert.fail("no model is asked")
const code =
  (code, message = /./) =>
  (error) => (
    assert.match(error.message, message),
    error instanceof AnswerError && error.code === code
  )
const afterId = (id) => new Request("http://localhost/", { headers: { "Last-Event-ID": id } })

/** The data of the events of a response. */
const data = async (response) =>
  [...(await response.text()).matchAll(/^data: (.*)$/gm)].map(([, data]) => data)

/** An answer that is written by hand. */
async function start(answers = create(), name = randomUUID()) {
  const answer = { name }
  const body = new ReadableStream({
    start: (controller) => void (answer.controller = controller),
    cancel: () => void (answer.isCancelled = true),
  })
  answer.write = (text) =>
    answer.controller.enqueue(typeof text === "string" ? new TextEncoder().encode(text) : text)
  answer.stores = async (text) => {
    answer.write(text)
    await eventually("it is stored", async () => (await (await http(name)).text()).includes(text))
  }
  answer.response = await answers.keep(name, (run) => (Object.assign(answer, run), sse(body)))
  return answer
}

describe("events", () => {
  test("line ends and the borders of pieces do not matter, and every reader gets the same bytes", async () => {
    const { name, write, controller, response } = await start()
    const text =
      "\ufeff: ping\r\n\r\nevent: a\r\ndata: ä🌊\r\ndata: 2\r\n\r\n\n\ndata: b\r\rid: own\ndata: c\n\ndata: last\n"
    for (const byte of new TextEncoder().encode(text)) write(Uint8Array.of(byte))
    controller.close()
    const first = await response.text()
    const expected =
      ": streamkeeper\n: ping\nevent: a\ndata: ä🌊\ndata: 2\nid: R:1\n\ndata: b\nid: R:2\n\nid: own\ndata: c\n\ndata: last\nid: R:4\n\n"
    assert.equal(first.replace(/[0-9a-f]{32}/g, "R"), expected)
    assert.equal(await (await resume(name)).text(), first)
  })

  test("a reader continues after an event, and begins again for an event of another answer", async () => {
    const body =
      'data: {"sequence_number":0}\n\nid: own\ndata: {"sequence_number":1}\n\ndata: 2\n\n'
    const all = ['{"sequence_number":0}', '{"sequence_number":1}', "2"]
    const ids = [...(await (await keep("ids", sse(body))).text()).matchAll(/^id: (.*)$/gm)].map(
      ([, id]) => id,
    )
    assert.deepEqual(await data(await resume("ids", afterId(ids[0]))), all.slice(1))
    assert.deepEqual(await data(await resume("ids", afterId("own"))), all.slice(2))
    assert.deepEqual(
      await data(await resume("ids", new Request("http://localhost/?starting_after=0"))),
      all.slice(1),
    )
    assert.equal((await resume("ids", afterId(ids[2]))).status, 204)
    await (await keep("ids", sse(body))).text()
    for (const id of [ids[0], ids[2], "nonsense"])
      assert.deepEqual(await data(await resume("ids", afterId(id))), all)
  })

  test("a reader continues after an id that is not ASCII", async () => {
    await (await keep("umlaut", sse("id: ü🌊\ndata: 1\n\ndata: 2\n\n"))).text()
    assert.deepEqual(
      await data(await resume("umlaut", afterId(Buffer.from("ü🌊").toString("latin1")))),
      ["2"],
    )
  })

  test("the compressed refusal of a provider is passed on readable", async (context) => {
    const refuse = (_, response) =>
      response.writeHead(429, { "Content-Encoding": "gzip" }).end(gzipSync("slow down"))
    const provider = await serveHttp(refuse, context)
    const response = await keep("refusal", () => fetch(provider))
    assert.deepEqual(
      [response.status, response.headers.get("content-encoding"), await response.text()],
      [429, null, "slow down"],
    )
  })

  test("the first client gets the headers of the application, without those of the old body", async () => {
    const response = await keep(
      "headers",
      sse("data: 1\n\n", {
        "Set-Cookie": "a=1",
        "Content-Length": "9",
        "Content-Encoding": "gzip",
      }),
    )
    assert.deepEqual(
      [...response.headers.keys()],
      ["cache-control", "content-type", "set-cookie", "x-accel-buffering"],
    )
    assert.deepEqual(await data(response), ["1"])
    assert.equal((await resume("headers")).headers.get("set-cookie"), null)
  })

  const [stopped, failed] = ['"The answer was stopped."', '"The answer failed."']
  const openai = (code, message) =>
    `event: error\ndata: {"type":"error","code":"${code}","message":${message},"param":null,"sequence_number":2147483647,"error":{"type":"server_error","code":"${code}","message":${message}}}`
  const anthropic = (code, message) =>
    `event: error\ndata: {"type":"error","error":{"type":"api_error","code":"${code}","message":${message}}}`
  const agUi = (code, message) => `data: {"type":"RUN_ERROR","message":${message},"code":"${code}"}`
  const [abort, error] = [
    'data: {"type":"abort","reason":"stopped"}',
    `data: {"type":"error","errorText":${failed}}`,
  ]
  for (const [first, format, ...expected] of [
    ['{"type":"start"}', undefined, `${abort}\n\ndata: [DONE]`, `${error}\n\ndata: [DONE]`],
    ['{"choices":[]}', undefined, openai("stopped", stopped), openai("failed", failed)],
    [
      '{"type":"response.created"}',
      undefined,
      openai("stopped", stopped),
      openai("failed", failed),
    ],
    [
      '{"type":"message_start"}',
      undefined,
      anthropic("stopped", stopped),
      anthropic("failed", failed),
    ],
    ['{"type":"RUN_STARTED"}', undefined, agUi("stopped", stopped), agUi("failed", failed)],
    ["null", undefined, `event: abort\n${abort}`, `event: error\n${error}`],
    ["text", "ag-ui", agUi("stopped", stopped), agUi("failed", failed)],
  ]) {
    test(`the last event after ${first} with the format ${format ?? "detected"}`, async () => {
      const answers = create({ format, onError() {} })
      for (const [number, ending] of ["stopped", "failed"].entries()) {
        const answer = await start(answers)
        await answer.stores(`data: ${first}\n\n`)
        answer.write("data: half an ev")
        if (ending === "stopped") await answers.stop(answer.name)
        else answer.controller.error(new Error("secret"))
        const text = (await answer.response.text()).replace(/^(id: .*|: heartbeat)\n/gm, "")
        assert.equal(
          text,
          `: streamkeeper\ndata: ${first}\n\n: streamkeeper ${ending}\n${expected[number]}\n\n`,
        )
      }
    })
  }
})

describe("ends", () => {
  test("stop cancels a body that ignores the signal, and changes nothing after the end", async () => {
    const answer = await start()
    await stop(answer.name)
    await eventually("the body is cancelled", () => answer.isCancelled)
    assert.equal(answer.signal.reason.name, "AbortError")
    const text = await answer.response.text()
    for (const name of [answer.name, "missing"]) assert.equal((await stop(name)).status, 204)
    assert.equal(await (await resume(answer.name)).text(), text)
  })

  test("stop reaches a function that still waits for its model", async () => {
    const response = await keep("waits", async ({ signal }) => {
      await stop("waits")
      await sleep(600_000, undefined, { signal })
    })
    assert.deepEqual(await data(response), ['{"type":"abort","reason":"stopped"}'])
  })

  test("a function that throws fails the answer, and a response that is no answer leaves none", async () => {
    await assert.rejects(
      keep("throws", () => Promise.reject(new RangeError("no model"))),
      RangeError,
    )
    assert.match(await (await resume("throws")).text(), /streamkeeper failed/)
    const refusal = new Response("slow down", { status: 429 })
    assert.equal(await keep("none", () => refusal), refusal)
    assert.equal((await resume("none")).status, 204)
    await assert.rejects(
      keep("none", Response.json({})),
      code("not_event_stream", /application\/json/),
    )
    assert.equal((await resume("none")).status, 204)
    await assert.rejects(
      keep("none", () => {}),
      code("not_event_stream"),
    )
  })

  test("a deleted answer is an error for its readers, and stops its model", async () => {
    const answer = await start()
    await http(answer.name, "DELETE")
    assert.match(await answer.response.text(), /streamkeeper lost/)
    await eventually("the abort", () => answer.signal.aborted)
  })

  test("of several answers at the same time, one is stored whole, and the others end as replaced", async () => {
    for (let round = 0; round < 5; round++) {
      const answers = await Promise.all([1, 2, 3].map(() => start(create(), "race")))
      for (const [number, { write, controller, isCancelled }] of answers.entries()) {
        if (isCancelled) continue
        write(`data: ${number}\n\n`.repeat(2))
        controller.close()
      }
      const all = await Promise.all(answers.map(({ response }) => data(response)))
      const stored = await data(await resume("race"))
      assert.match(stored.join(), /^(\d),\1$/)
      assert.deepEqual(
        all,
        all.map((_, number) =>
          String(number) === stored[0] ? stored : ['{"type":"abort","reason":"replaced"}'],
        ),
      )
    }
  })

  test("a reader that may not close learns of a dead writer, too", async () => {
    await http("dead", "PUT", { "Content-Type": "text/event-stream" }, "data: 1\n\n")
    const reader = create({ auth: readKey, heartbeat: 0.1, deadAfter: 0.3 })
    assert.match(
      await (await reader.resume("dead")).text(),
      /^data: 1\n.*streamkeeper interrupted/s,
    )
  })

  test("an answer expires after a day, or after `ttl`, and its history stays", async () => {
    await (await keep("day", sse("data: 1\n\n"))).text()
    assert.equal((await http("day", "HEAD")).headers.get("stream-ttl"), "86400")
    await (
      await create({ ttl: 2 }).keep(
        "brief",
        async ({ save }) => (await save(["question"]), sse("data: 1\n\n")),
      )
    ).text()
    await eventually("it has expired", async () => (await http("brief", "HEAD")).status === 404)
    assert.equal((await resume("brief")).status, 204)
    assert.deepEqual(await load("brief"), ["question"])
  })
})

describe("limits", () => {
  test("memory is bounded while the first client does not read", async () => {
    setFlagsFromString("--expose-gc")
    const gc = runInNewContext("gc")
    // Buffers are freed in the background, and the second collection waits for that.
    const used = () => (
      gc(),
      gc(),
      process.memoryUsage().heapUsed + process.memoryUsage().arrayBuffers
    )
    const [before, event] = [used(), `data: ${"x".repeat(65_000)}\n\n`]
    let most = 0
    function* events() {
      for (let number = 1; number <= 1000; number++) {
        if (number % 250 === 0) most = Math.max(most, used() - before)
        yield new TextEncoder().encode(event)
      }
    }
    let recorded
    const response = await create({ waitUntil: (promise) => (recorded = promise) }).keep(
      "long",
      sse(ReadableStream.from(events())),
    )
    await recorded
    assert.ok(most < 25e6, `${most} bytes are held for an answer of 65 MB`)
    const { headers } = await http("long", "HEAD")
    assert.ok(headers.has("stream-closed") && Number(headers.get("stream-bytes")) > 65e6)
    await response.body.cancel()
  })

  test("an event without an end fails the answer", async () => {
    const errors = []
    const answer = await start(create({ onError: (error) => errors.push(error.code) }))
    answer.write(`data: 1\n\ndata: ${"x".repeat(8 << 20)}`)
    assert.deepEqual(await data(answer.response), [
      "1",
      '{"type":"error","errorText":"The answer failed."}',
    ])
    await eventually("the body is cancelled", () => answer.isCancelled)
    assert.deepEqual(errors, ["event_too_large"])
  })

  test("the size of an event is counted in bytes", async () => {
    for (const end of ["\n\n", ""]) {
      const errors = []
      const answers = create({ onError: (error) => errors.push(error.code) })
      assert.match(
        await (await answers.keep("wide", sse(`data: ${"語".repeat(3 << 20)}${end}`))).text(),
        /^.{0,99}streamkeeper failed/s,
      )
      await eventually("the error", () => errors.includes("event_too_large"))
    }
  })

  test("a full stream stops the model, and readers get an error", async (context) => {
    const small = await Program.server("--max-stream-bytes", "1000").start()
    context.after(() => small.kill())
    const errors = []
    const answer = await start(
      create({ url: `${small.url}/v1/stream`, onError: (error) => errors.push(error.status) }),
    )
    answer.write(`data: ${"x".repeat(1000)}\n\n`)
    assert.match(await answer.response.text(), /streamkeeper failed/)
    assert.deepEqual([answer.signal.aborted, errors], [true, [507]])
  })

  test("a server that stays away stops the model, and is named as the cause", async () => {
    const mortal = new DurableStreamTestServer({ port: 0 })
    const errors = []
    const options = {
      url: `${await mortal.start()}/v1/stream`,
      heartbeat: 0.1,
      retryTimeout: 0.3,
      startTimeout: 0.2,
    }
    const answers = create({ ...options, onError: (error) => errors.push(error.code) })
    const answer = await start(answers)
    await mortal.stop()
    assert.match(await answer.response.text(), /streamkeeper unavailable/)
    await eventually("the abort", () => answer.signal.aborted)
    assert.deepEqual(errors, ["unavailable", "unavailable"])
    for (const call of [
      () => answers.keep("a", never),
      ...[answers.resume, answers.stop, answers.load].map((verb) => () => verb("a")),
    ]) {
      await assert.rejects(call, code("unavailable", /127\.0\.0\.1.*does not answer.*ECONNREFUSED/))
    }
  })
})

describe("mistakes", () => {
  test("a key that is missing, wrong or too weak is named before a model is asked", async () => {
    for (const [auth, expected] of [
      ["", "unauthorized"],
      ["wrong", "unauthorized"],
      [readKey, "forbidden"],
      [blindKey, "forbidden"],
    ]) {
      await assert.rejects(create({ auth }).keep(randomUUID(), never), code(expected, /the key/))
    }
    let isCancelled = false
    await assert.rejects(
      create({ auth: "" }).keep(
        "a",
        sse(new ReadableStream({ cancel: () => (isCancelled = true) })),
      ),
    )
    assert.ok(isCancelled)
  })

  test("the server refuses the login token of one user for the answer of another", async () => {
    const answer = await start(create({ auth: tokenOf("ada") }), "users/ada/1")
    const bob = create({ auth: tokenOf("bob") })
    for (const verb of [bob.resume, bob.stop, bob.load, bob.keep])
      await assert.rejects(verb("users/ada/1", never), code("forbidden"))
    answer.write("data: 1\n\n")
    answer.controller.close()
    assert.deepEqual(await data(answer.response), ["1"])
  })

  test("a name cannot leave its place, and any other text is a name of its own", async () => {
    const wrong = [
      "",
      "a//b",
      "a/../b",
      "/a",
      [],
      ["a", "b/c"],
      ["a", ".."],
      ["a", undefined],
      ["a", 1.5],
      ["a\n"],
      ["\ud800"],
      undefined,
      "x".repeat(2000),
    ]
    for (const name of wrong)
      await assert.rejects(keep(name, never), code("invalid_name"), JSON.stringify(name))
    const parts = ["a#1", "a#2", "a?1", "a%31", "a1", "%2e%2e", "a%2Fb", "a\\b", "auth0|ü 🌊"]
    for (const part of parts) await (await keep(["names", part], sse(`data: ${part}\n\n`))).text()
    for (const part of parts) assert.deepEqual(await data(await resume(["names", part])), [part])
  })

  test("a wrong URL is an error, and not an empty chat", async () => {
    const lost = create({ url: `${server.url}/v1/streams` })
    for (const verb of [lost.keep, lost.resume, lost.stop, lost.load])
      await assert.rejects(verb("a", never), code("refused", /404/))
  })

  test("a token may come with its scheme, as in the header of a request", async () => {
    assert.equal(
      (await create({ auth: `Bearer ${tokenOf("ada")}` }).resume("users/ada/none")).status,
      204,
    )
  })

  test("a stream of another kind is left as it is", async () => {
    for (const name of ["orders", "shop/history"])
      await http(name, "PUT", { "Content-Type": "application/json" }, "[1]")
    for (const verb of [keep, resume, stop])
      await assert.rejects(verb("orders", never), code("not_event_stream"))
    await assert.rejects(load("shop"), code("refused", /not the history/))
    const response = await http("orders")
    assert.deepEqual([await response.text(), response.headers.has("stream-closed")], ["[1]", false])
  })

  test("a wrong option is refused, without quoting a secret", () => {
    const urls = ["localhost:4437", "http://ada:secret@localhost/", "http://localhost/?secret"].map(
      (url) => ({ url }),
    )
    const times = [
      { ttl: 1.5 },
      { heartbeat: 0 },
      { heartbeat: "5" },
      { heartbeat: 20 },
      { retryTimeout: Infinity },
    ]
    for (const options of [
      ...urls,
      ...times,
      { key: "secret" },
      { format: "xml" },
      { onError: "log" },
      { waitUntil: 1 },
      { auth: "secret\nsecret" },
    ]) {
      assert.throws(
        () => create(options),
        code("invalid_option", /^(?!.*secret)/s),
        JSON.stringify(options),
      )
    }
  })
})

describe("history", () => {
  test("it is the list that was saved last, and only the change is stored", async () => {
    const { name, save, controller } = await start()
    assert.deepEqual(await load(name), [])
    for (const messages of [
      ["q"],
      ["q", "a"],
      ["q", "a"],
      ["q"],
      ["q", "b\ud83c"],
      ["edited", "c"],
    ])
      save(messages)
    await save(["edited", "c"])
    assert.deepEqual(await load(name), ["edited", "c"])
    const changes = [[0, "q"], [1, "a"], [1], [1, "b\ufffd"], [0, "edited", "c"]]
    assert.deepEqual(
      await (await http(`${name}/history`)).json(),
      changes.map(([from, ...messages]) => ({ from, messages })),
    )
    controller.close()
  })

  test("a replaced answer cannot overwrite it", async () => {
    const old = await start()
    await old.save(["q"])
    const next = await start(create(), old.name)
    await next.save(["q", "next"])
    await old.save(["q", "old"])
    assert.deepEqual(await load(old.name), ["q", "next"])
    next.controller.close()
  })
})

describe("signed URLs", () => {
  test("the signature is that of the specification", async () => {
    const key = "sk_0123456789ab_NHfdM_s9Ix34sXpQyFXVTBnryqNWgxUnDh6F1TQfTmk"
    const path =
      "http://localhost/v1/stream/users/ü(1)/chat?where=to=a+b&offset=-1&live=sse&keep-alive=15"
    const added =
      "&ds-key=0123456789ab&ds-expires=1800000000&ds-v=2&ds-live=sse&ds-signature=gcWLbGPy4N37uezFES9qDiLdn1VpQo-LktdlICho52w"
    assert.equal(await sign(path, key, new Date(1_800_000_000_000)), encodeURI(path) + added)
    for (const wrong of [
      ["secret", 60],
      [key, "60"],
      [key, undefined],
    ])
      await assert.rejects(sign(path, ...wrong), code("invalid_option"))
  })

  test("they let a browser read or stop one answer, until they expire", async () => {
    const part = "ü !'()*+%20&="
    const answer = await start(create(), ["signed", part])
    const address = `${url}/signed/${encodeURIComponent(part)}`
    const signed = await sign(address, auth, 60)
    await eventually("the first block", async () => (await fetch(signed)).text())
    const status = async (...request) => (await fetch(...request)).status
    assert.equal(await status(signed.replace("/signed/", "/other/")), 401)
    assert.equal(await status(await sign(address, auth, -120)), 401)
    const close = { method: "POST", headers: { "Stream-Closed": "true" } }
    assert.equal(await status(signed, close), 401)
    const reader = await fetch(`${signed}&offset=-1&live=raw&missing=204&keep-alive=15`)
    assert.equal(
      await status(await sign(`${address}?ds-header-stream-closed=true`, auth, 60, "POST"), close),
      204,
    )
    assert.match(await reader.text(), /^: streamkeeper\n/)
    await eventually("the abort", () => answer.signal.aborted)
    await answer.response.text()
  })
})
