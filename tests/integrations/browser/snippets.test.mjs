// The manual's readers for browsers, as they are written: each delivers every message once, or shows an error.

import assert from "node:assert/strict"
import { readFileSync, readdirSync } from "node:fs"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, ROOT, eventually, newFolder, proxy, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { ENGINE, startTab } from "./engines.mjs"
import { networkBefore, nginxBefore, restart } from "./faults.mjs"
import { Stream } from "./kit.mjs"

const pages = readdirSync(join(ROOT, "docs"), { recursive: true }).filter((name) => name.endsWith(".md"))
const manual = pages.map((name) => readFileSync(join(ROOT, "docs", name), "utf8")).join("")
const blocks = [...manual.matchAll(/^```\w*\n([^]*?)^```$/gm)].map(([, block]) => block)

function onlyBlockWith(text) {
  const found = blocks.filter((block) => block.includes(text))
  assert.equal(found.length, 1, `the blocks of the manual with ${text}`)
  return found[0]
}

const SIGNING_ROUTE = "/api/chats/chat-1/url"
const ONE_STREAM = onlyBlockWith('import { follow } from "./streams.js"')
const MANY_STREAMS = onlyBlockWith('import { followMany } from "./streams.js"')
// The page for one stream, with the loop for a signed URL in place of its own.
const SIGNED_STREAM = ONE_STREAM.replace(
  /^ {2}const saved[^]*(?=<\/script>)/m,
  () => `const show = (messages) => messages.forEach(({ say }) => chat.append(say + "\\n"))
    ${onlyBlockWith(SIGNING_ROUTE)}`,
)
const PAGES = { "/one": ONE_STREAM, "/many": MANY_STREAMS, "/signed": SIGNED_STREAM }
const BUNDLE = readFileSync(join(ROOT, "sdk/python/streamkeeper/static/streams.js"))
const WRITER = readFileSync(join(ROOT, "sdk/python/streamkeeper/static/writer.js"))

const keys = join(newFolder(), "keys.json")
const secret = Program.run("key", "create", "--keys", keys, "--grant", "read:*", "--sign").trim()
// Only a signed URL can read the streams outside these folders.
const anonymous = ["read,list:many/", "read:reading/", "create,append,close,delete:*"]
const grants = ["--keys", keys, ...anonymous.flatMap((grant) => ["--anonymous", grant])]
const server = await Program.server(...grants, "--cors-origin", "*").start()
const tab = await startTab()
after(() => tab.end().then(Program.endAll))

/** The signed URL that the application returns, by the stream's URL. */
const signed = new Map()
const sign = (url, ...flags) => signed.set(url, Program.run("sign", "--key", secret, ...flags, url).trim())

// The application, at another origin. Its first page has one frame for each reader.
const site = await serveHttp(({ url, headers }, response) => {
  const { pathname, searchParams } = new URL(url, site)
  if (pathname === SIGNING_ROUTE) return response.end(signed.get(new URL(headers.referer).searchParams.get("url")))
  if (pathname === "/streams.js") return response.setHeader("content-type", "text/javascript").end(BUNDLE)
  if (pathname === "/writer.js") return response.setHeader("content-type", "text/javascript").end(WRITER)
  response.setHeader("content-type", "text/html; charset=utf-8")
  if (PAGES[pathname]) return response.end(PAGES[pathname].replace("http://localhost:4437", searchParams.get("url")))
  response.end(
    searchParams
      .getAll("frame")
      .map((frame) => `<iframe src="${frame}"></iframe>`)
      .join(""),
  )
})

const many = new Stream(server, "many/chat/1")
const one = new Stream(server, "reading/chat")
const streams = [many, one, new Stream(server, "private")]
const say = (word) => Promise.all(streams.map((stream) => stream.append(JSON.stringify({ say: word }))))

const readerOfMany = (way) => `/many?url=${way.url}`
const readerOfOne = (way) => `/one?url=${way.url}`
function signedReader(way, ...flags) {
  const { url } = new Stream(way, "private")
  sign(url, ...flags)
  return `/signed?url=${url}`
}

/** Opens readers on new streams with the message `first`. Returns a function that waits for what all of them show. */
async function openReaders(...readers) {
  await tab.open(site)
  await tab.run(() => sessionStorage.clear())
  for (const stream of streams) {
    await fetch(stream.url, { method: "DELETE" })
    await stream.create("application/json", '{"say":"first"}')
  }
  await tab.open(`${site}/?${new URLSearchParams(readers.map((reader) => ["frame", reader]))}`)
  const inFrames = () =>
    Array.from(frames, ({ document }) => ({
      words: document.querySelector("#chat")?.textContent.match(/\w+$/gm)?.join(" ") ?? "",
      hasError: Boolean(document.querySelector("#notice")?.textContent),
    }))
  return (words, { hasError = false } = {}) => tab.shows(inFrames, Array(readers.length).fill({ words, hasError }))
}

const readsOf = ({ requests }) => requests.filter(({ method }) => method === "GET").length

/** Runs in the page. */
const addModule = (text) =>
  void document.body.append(Object.assign(document.createElement("script"), { type: "module", text }))

describe(ENGINE, () => {
  test("readers continue after a reload, a cut and a restart, directly and behind nginx", async (context) => {
    const network = await networkBefore(context, server)
    const ways = [server, await nginxBefore(server), network]
    const readers = ways.flatMap((way) => [readerOfMany(way), readerOfOne(way)])
    const allShow = await openReaders(...readers, signedReader(server))
    await allShow("first")
    await tab.reload()
    await say("reloaded")
    await allShow("first reloaded")
    await eventually("a connection to cut", () => network.cut())
    await say("cut")
    await allShow("first reloaded cut")
    await restart(server, "SIGTERM", () => allShow("first reloaded cut", { hasError: true }))
    await say("restarted")
    await allShow("first reloaded cut restarted")
  })

  test("a cut between data and its offset repeats nothing, and the close ends the requests", async (context) => {
    let isCut = false
    const network = await proxy(context, server, async ({ url, forward }, response) => {
      if (!url.includes("live=sse") || isCut) return false
      await one.append('{"say":"second"}')
      const reply = await forward()
      response.writeHead(reply.statusCode, reply.headers)
      for await (const piece of reply) {
        const [data] = String(piece).split("event: control")
        response.write(data, () => setTimeout(() => response.destroy(), 200))
        return (isCut = true)
      }
    })
    const shows = await openReaders(readerOfOne(network))
    await shows("first second")
    await one.append('{"say":"last"}')
    await one.close()
    await shows("first second last")
    await sleep(1000)
    const reads = readsOf(network)
    await sleep(3000)
    assert.equal(readsOf(network), reads)
  })

  test("the page continues at its stored offset, and forgets that of a deleted stream", async (context) => {
    const network = await proxy(context, server)
    const shows = await openReaders(readerOfOne(network))
    await shows("first")
    await tab.reload()
    await say("second")
    await shows("first second")
    assert.equal(network.requests.filter(({ url }) => url.includes("offset=-1")).length, 1)
    await fetch(one.url, { method: "DELETE" })
    await shows("first second", { hasError: true })
    await one.create("application/json", '{"say":"new"}')
    await tab.reload()
    await shows("new")
  })

  test("text is exact, and needs no request for each batch", async (context) => {
    const network = await proxy(context, server)
    const log = new Stream(server, "reading/log")
    await log.create("text/plain")
    await tab.open(site)
    const script = `import { follow } from "/streams.js"
      window.log = ""
      for await (const { text } of follow("${new Stream(network, "reading/log").url}")) log += text`
    await tab.run(addModule, script)
    await eventually("the events", () => network.requests.some(({ url, bytes }) => url.includes("live=sse") && bytes))
    const reads = readsOf(network)
    const text = "1 %\r2 %\r\n😀"
    for (const byte of Buffer.from(text)) await log.append(Buffer.of(byte))
    await tab.shows(() => window.log, text)
    assert.equal(readsOf(network), reads)
  })

  test("a server that does not allow the page's origin causes an error", async (context) => {
    const network = await proxy(context, server)
    network.hiddenHeaders = ["access-control-allow-origin"]
    const shows = await openReaders(readerOfOne(network))
    await tab.shows(() => /CORS/.test(frames[0]?.document.querySelector("#notice")?.textContent), true)
    network.hiddenHeaders = []
    await shows("first")
  })

  test("the plain EventSource receives the messages", async () => {
    await openReaders()
    const code = onlyBlockWith("new EventSource").replace("http://localhost:4437", server.url)
    await tab.run(addModule, `console.log = (messages) => (window.logged = messages)\n${code}`)
    await tab.shows(() => window.logged ?? null, [{ say: "first" }])
  })

  test("a page at another origin writes, learns its count, and is told of a successor", async () => {
    await tab.open(site)
    const code = `import { openWriter } from "/writer.js"
      const open = (stream) => openWriter("${server.url}/v1/stream/reading/" + stream, { name: "tab", ttl: 600 })
      const [old, other] = [await open("written"), await open("other")]
      await Promise.all([old.append([1]), other.append(1)])
      await Promise.all([old.flush(), other.close()])
      const next = await open("written")
      await old.append(2)
      window.outcome = [next.count, await old.flush().catch(({ code }) => code)]`
    await tab.run(addModule, code)
    await tab.shows(() => window.outcome ?? null, [1, "superseded"])
    assert.deepEqual(await (await fetch(new Stream(server, "reading/written").url)).json(), [[1]])
  })

  test("a message that the page cannot show causes an error", async () => {
    const allShow = await openReaders(readerOfMany(server), readerOfOne(server))
    await allShow("first")
    for (const stream of [many, one]) await stream.append("null")
    await allShow("first", { hasError: true })
  })

  test("an expired URL is replaced, and no message is lost", async (context) => {
    // The application has a new URL by the time that the server refuses the first one.
    const network = await proxy(context, server, async () => {
      if (readsOf(network) > 1) return
      await sleep(2000)
      signedReader(network)
    })
    const shows = await openReaders(signedReader(network, "--expires", "1s"))
    await shows("first")
    const [first, second] = network.requests.map(({ url }) => /ds-expires=(\d+)/.exec(url)[1])
    assert.ok(first < second, `${first} and ${second}`)
  })
})
