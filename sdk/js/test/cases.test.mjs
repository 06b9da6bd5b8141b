// The cases of sdk/cases, which the Python package runs, too.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { after, test } from "node:test"
import { createAnswers, mergeAnswer, mergeQuestion, sign } from "streamkeeper/answers"
import { CatchUp } from "../dist/answers/catch-up.js"
import { Cutter } from "../dist/answers/cutters.js"
import { detect, lastBlocks } from "../dist/answers/endings.js"
import { Splitter } from "../dist/answers/events.js"
import { locateAnswer } from "../dist/answers/names.js"
import { settle } from "../dist/answers/options.js"
import { Position, checksum } from "../dist/answers/position.js"
import { join } from "../dist/answers/stored.js"
import { typed, watch, worker } from "./answers-kit.mjs"
import { Program } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())
const put = (name, type, body) =>
  fetch(`${server.url}/v1/stream/${name}`, {
    method: "PUT",
    headers: { "Content-Type": type, "Stream-Closed": "true" },
    body,
  })

function cases(file, check) {
  for (const [number, given] of JSON.parse(
    readFileSync(new URL(`../../cases/${file}.json`, import.meta.url)),
  ).entries()) {
    const run = async () => check(given)
    test(
      `${file} ${number}`,
      given.error
        ? () => assert.rejects(run, { code: given.error, message: /^(?!.*hidden)/s })
        : run,
    )
  }
}

cases("merge-question", ({ name, stored, body, browserTools, merged }) => {
  assert.deepEqual([name, mergeQuestion(stored, body, { browserTools })], [name, merged])
})

cases("merge-answer", ({ name, stored, messages, merged }) => {
  assert.deepEqual([name, mergeAnswer(stored, messages)], [name, merged])
})

cases("splitting", ({ text, blocks }) => {
  const bytes = Buffer.from(text)
  for (let size = 1; size <= bytes.length; size++) {
    const [cutter, found] = [new Cutter(), []]
    for (let at = 0; at < bytes.length; at += size)
      cutter.push(bytes.subarray(at, at + size), (block) => found.push(join([block])))
    assert.deepEqual(found, blocks)
  }
})
cases("formats", ({ text, format }) =>
  assert.equal(detect(new Splitter().push(text)) ?? null, format),
)
cases("last-events", ({ ending, format, text }) =>
  assert.equal(join(lastBlocks(ending, format ?? undefined)), text),
)
cases("failures", async ({ text, type, format, reason }) => {
  for (const options of [{ format }, { format, exact: true, runAhead: true }]) {
    const ends = []
    const one = worker(server, { ...options, onEnd: (end) => ends.push([end.reason, !!end.error]) })
    const name = randomUUID()
    const ask = async () => (await one.keep(name, () => typed(text, type), { key: "k" })).text()
    const served = await ask()
    assert.equal(served.match(/^data/gm)?.length, text.match(/^data/gm)?.length)
    if (options.exact) assert.equal(served, text)
    assert.equal(await one.status(name), reason)
    await ask()
    const expected = reason === "done" ? [["done", false]] : Array(2).fill(["failed", true])
    assert.deepEqual([ends, one.errors], [expected, []])
  }
})
cases("positions", ({ type, seen, rest, count, sum }) => {
  assert.equal(checksum(seen, type), sum)
  const characters = [...(seen + rest)]
  for (let at = 0; at <= characters.length; at++) {
    const pieces = [characters.slice(0, at).join(""), characters.slice(at).join("")]
    const position = new Position("a", type)
    assert.equal(pieces.map((piece) => position.push(piece, count)).join(""), seen)
    assert.equal(String(position), `a:${count}:${sum}`)
    const catchUp = new CatchUp({ answer: "a", count, sum }, type)
    assert.equal(pieces.map((piece) => catchUp.push(piece)).join(""), rest)
  }
  if (count) assert.equal(new CatchUp({ count, sum: sum + 1 }, type).push(seen + rest), undefined)
})
cases("names", ({ name, parts }) => {
  assert.deepEqual(
    locateAnswer(settle({ url: "http://localhost" }), name)
      .url.split("/")
      .slice(3)
      .map(decodeURIComponent),
    parts,
  )
})
cases("options", ({ options }) => createAnswers(options))
cases("history", async ({ records, messages }) => {
  const name = randomUUID()
  await put(`${name}/history`, "application/json", JSON.stringify(records))
  assert.deepEqual(await worker(server).load(name), messages)
})
cases("signing", async ({ url, key, method, expiresAt, signature }) => {
  assert.equal(
    new URL(await sign(url, key, new Date(1000 * expiresAt), method)).searchParams.get(
      "ds-signature",
    ),
    signature,
  )
})
cases("stored", async ({ stored, type, served, isBroken = false }) => {
  const name = randomUUID()
  const incarnation = (await put(name, "text/event-stream", stored)).headers.get(
    "stream-incarnation",
  )
  const response = await worker(server).resume(name)
  const client = watch(response)
  const text = (await client.done).replaceAll(incarnation, "LIFE")
  assert.deepEqual(
    [response.headers.get("content-type"), text, client.isBroken],
    [type, served, isBroken],
  )
})
