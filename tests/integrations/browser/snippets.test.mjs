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
const MANY_STREAMS = onlyBlockWith("new EventSource")
// The same page, with the call for a signed URL in place of its own.
const ONE_STREAM = MANY_STREAMS.replace(
  /^ {2}follow\(\{$[^]*(?=<\/script>)/m,
  () => `console.log = (data) => JSON.parse(data).forEach(({ say }) => chat.append(say + "\\n"))
    ;${onlyBlockWith(SIGNING_ROUTE)}`,
)

const keys = join(newFolder(), "keys.json")
const secret = Program.run("key", "create", "--keys", keys, "--grant", "read:*", "--sign").trim()
// Only a signed URL can read the streams outside `many/`.
const grants = ["--keys", keys, "--anonymous", "read,list:many/", "--anonymous", "create,append,close,delete:*"]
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
  response.setHeader("content-type", "text/html; charset=utf-8")
  if (pathname === "/one") return response.end(ONE_STREAM)
  if (pathname === "/many") return response.end(MANY_STREAMS.replace("http://localhost:4437", searchParams.get("url")))
  response.end(
    searchParams
      .getAll("frame")
      .map((frame) => `<iframe src="${frame}"></iframe>`)
      .join(""),
  )
})

const many = new Stream(server, "many/chat/1")
const one = new Stream(server, "private")
const say = (word) => Promise.all([many, one].map((stream) => stream.append(JSON.stringify({ say: word }))))

const readerOfMany = (way) => `/many?url=${way.url}`
function readerOfOne(way, ...flags) {
  const { url } = new Stream(way, "private")
  sign(url, ...flags)
  return `/one?url=${url}`
}

/** Opens readers on new streams with the message `first`. Returns a function that waits for what all of them show. */
async function openReaders(...readers) {
  await tab.open("about:blank")
  for (const stream of [many, one]) {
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

describe(ENGINE, () => {
  test("readers continue after a reload, a cut and a restart, directly and behind nginx", async (context) => {
    const network = await networkBefore(context, server)
    const ways = [server, await nginxBefore(server), network]
    const allShow = await openReaders(...ways.flatMap((way) => [readerOfMany(way), readerOfOne(way)]))
    await allShow("first")
    await tab.reload()
    await say("reloaded")
    await allShow("first reloaded")
    assert.ok(network.cut())
    await say("cut")
    await allShow("first reloaded cut")
    await restart(server, "SIGTERM", () => allShow("first reloaded cut", { hasError: true }))
    await say("restarted")
    await allShow("first reloaded cut restarted")
  })

  test("a cut between data and its offset repeats nothing, and the close ends the requests", async (context) => {
    const network = await proxy(context, server, async ({ method, forward }, response) => {
      if (method !== "GET" || readsOf(network) > 1) return false
      const reply = await forward()
      response.writeHead(reply.statusCode, reply.headers)
      for await (const piece of reply) {
        const [data] = String(piece).split("event: control")
        return response.write(data, () => setTimeout(() => response.destroy(), 200)) || true
      }
    })
    const shows = await openReaders(readerOfOne(network))
    await eventually("the second request", () => readsOf(network) === 2)
    await one.append('{"say":"last"}')
    await one.close()
    await shows("first last")
    await sleep(4000)
    await shows("first last")
    assert.equal(readsOf(network), 2)
  })

  test("a message that the page cannot show causes an error", async () => {
    const allShow = await openReaders(readerOfMany(server), readerOfOne(server))
    await allShow("first")
    for (const stream of [many, one]) await stream.append("null")
    await allShow("first", { hasError: true })
  })

  test("an expired URL shows an error and is tried once in 3 s, until the application signs a new one", async (context) => {
    const network = await proxy(context, server)
    const began = performance.now()
    const shows = await openReaders(readerOfOne(network, "--expires", "1s"))
    await tab.shows(() => Boolean(frames[0]?.document.querySelector("#notice")?.textContent), true)
    const failed = readsOf(network)
    await eventually("another request", () => readsOf(network) > failed)
    assert.ok(readsOf(network) <= 1 + (performance.now() - began) / 2900, `${readsOf(network)} requests`)
    readerOfOne(network)
    await say("renewed")
    await shows("first renewed")
  })
})
