// Long lists of chats: what a page reads, and that it is right whoever has written the rows.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { IS_LONG, randomOf } from "../../sdk/js/test/kit/index.mjs"
import { app } from "./kit/shared.mjs"
import { put, question, say } from "./kit/app.mjs"

const CHATS = IS_LONG ? 5000 : 1000

const change = (type, key, value) => ({ type, key, value, headers: { operation: "upsert" } })
const newestFirst = (a, b) => b.at - a.at || (a.id < b.id ? 1 : -1)
const cursorOf = ({ id, at }) => `${String(at).padStart(15, "0")} ${id}`

async function append(url, changes) {
  const headers = { "Content-Type": "application/json" }
  assert.ok((await fetch(url, { method: "POST", headers, body: JSON.stringify(changes) })).ok)
}

/** An owner, with the list that its calls must lead to. */
class Owner {
  #rows = new Map()
  #titles = new Map()
  #added = 0

  constructor(user) {
    this.user = user
    this.name = ["users", user]
    this.table = `${app.streams}/users/${user}/.chats`
  }

  get expected() {
    const rows = [...this.#rows.values()].sort(newestFirst)
    return rows.map((row) => ({ ...row, title: this.#titles.get(row.id) ?? row.title }))
  }

  /** Stores rows without an order. `setTitle` is that of `rename`. */
  async seed(rows) {
    const changes = []
    for (const { id, at, setTitle } of rows) {
      this.#rows.set(id, { id, title: "Hi", at })
      changes.push(change("chat", id, { title: "Hi", at }))
      if (!setTitle) continue
      this.#titles.set(id, setTitle)
      changes.push(change("title", id, { title: setTitle }))
    }
    assert.equal((await put(this.table, changes, { "Stream-Fold": "key" })).status, 201)
  }

  async add(id, at, { title } = {}) {
    const messages = [question(`added${this.#added++}`, "Hi")]
    await app.call("add", [[...this.name, id], messages, { at, title }])
    this.#rows.set(id, { id, title: "Hi", at })
    if (title) this.#titles.set(id, title)
  }

  /** Appends a row without sorting the table afterwards, like a worker that dies. */
  async addUnsorted(id, at) {
    const history = `${app.streams}/users/${this.user}/${encodeURIComponent(id)}/history`
    await put(history, { from: 0, messages: [question("q", "Hi")] })
    await append(this.table, change("chat", id, { title: "Hi", at }))
    this.#rows.set(id, { id, title: "Hi", at })
  }

  async delete(id) {
    await app.call("delete", [[...this.name, id]])
    this.#rows.delete(id)
    this.#titles.delete(id)
  }

  /** Checks the page from this index on. Returns the ratio of the bytes read to those returned. */
  async checkPage(index, limit = 50) {
    const { expected } = this
    const after = index ? cursorOf(expected[index - 1]) : undefined
    app.back.requests.length = 0
    // The other worker has made the changes.
    const page = await app.call("list", [this.name, { limit, after }], app.workers[0])
    const chats = expected.slice(index, index + limit)
    const next = index + limit < expected.length ? cursorOf(chats.at(-1)) : null
    assert.deepEqual(page, { chats, next })
    const requests = app.back.requests.filter(({ url }) => url.includes(`/${this.user}/.chats`))
    const reads = requests.filter(({ method }) => method === "GET" || method === "HEAD")
    assert.deepEqual(requests, reads)
    return reads.reduce((sum, { bytes }) => sum + bytes, 0) / JSON.stringify(page).length
  }
}

test(`at ${CHATS} chats, a page reads at most ten times what it returns`, async (t) => {
  const owner = new Owner("collector")
  const start = 1_700_000_000_000
  // Short rows are the worst case. Their times are shuffled, and every other chat has a set title.
  await owner.seed(
    Array.from({ length: CHATS }, (_, index) => ({
      id: `c${index}`,
      at: start + ((index * 2999) % CHATS),
      setTitle: index % 2 ? `Chat ${index}` : undefined,
    })),
  )
  async function checkPages(situation) {
    const last = owner.expected.length - 50
    const later = Array.from({ length: Math.floor(last / 50) }, (_, page) => 50 * (page + 1))
    const ratios = []
    for (const index of [0, ...(IS_LONG ? later : [CHATS / 2 + 11]), last])
      ratios.push(await owner.checkPage(index))
    t.diagnostic(`${situation}: up to ${Math.max(...ratios).toFixed(1)} times`)
    assert.ok(Math.max(...ratios) <= 10, `${situation}: ${ratios}`)
  }

  assert.ok((await owner.checkPage(100)) > 10, "rows without an order are read whole")
  await owner.add("c1", start + 5000)
  await checkPages("after one write")

  const turn = change("chat", "c1", { title: "Hi", at: start + 5000 })
  await append(owner.table, Array(CHATS / 5).fill(turn))
  await app.chat(owner.user, "c1").turn("q2", "more", { body: { events: say("ok") } })
  await owner.add("c1", start + 5001)
  await checkPages("after many turns in one chat")

  // One more deletion would sort the table again.
  const newest = owner.expected.slice(1, 48)
  await Promise.all(newest.map(({ id }) => owner.delete(id)))
  await checkPages("after deletions")

  const imports = Array.from({ length: IS_LONG ? 200 : 10 }, (_, index) => index)
  for (let first = 0; first < imports.length; first += 10) {
    const importOne = (index) => owner.add(`i${index}`, start + CHATS / 2, { title: "Imported" })
    await Promise.all(imports.slice(first, first + 10).map(importOne))
  }
  await checkPages("after a parallel import")
})

test("all pages are right after random changes", async () => {
  const random = randomOf("list")
  const owner = new Owner("mixed")
  // Some ids need quotes in a filter, and the last one fits no filter.
  const ids = [
    ...Array.from({ length: 200 }, (_, index) => `${index} "a",b|é\\`.padEnd(index % 60, "x")),
    '"'.repeat(600),
  ]
  await owner.seed(ids.map((id) => ({ id, at: random(100), setTitle: `Title ${random(100)}` })))
  await owner.checkPage(0, 201)

  for (let step = 1; step <= (IS_LONG ? 400 : 40); step++) {
    const id = ids[random(ids.length - 1)]
    const at = random(100)
    await [
      () => owner.add(id, at),
      () => owner.add(id, at, { title: `Title ${step}` }),
      () => owner.addUnsorted(id, at),
      () => owner.delete(id),
    ][random(4)]()
    if (step % 20) continue
    const { expected } = owner
    const limit = 20 + random(60)
    for (let index = 0; index < expected.length; index += limit) await owner.checkPage(index, limit)
    await owner.checkPage(random(expected.length), 1)
  }
})

test("chats with equal times have the same order in each language", async () => {
  const owner = new Owner("worldly")
  // UTF-16 and code points order these two characters differently.
  const ids = Array.from({ length: 130 }, (_, index) => `${index % 2 ? "😀" : "！"}${index}`)
  await owner.seed(ids.map((id) => ({ id, at: 5 })))
  await owner.add("z", 5)
  for (const index of [0, 60, 70, 125]) await owner.checkPage(index, 10)
})

test("the stored sample of a sorted list opens without its older rows", async () => {
  const url = new URL("../../sdk/cases/chats/sample-list.json", import.meta.url)
  const sample = JSON.parse(readFileSync(url))
  await put(`${app.streams}/users/sampler3/.chats`, sample.list, { "Stream-Fold": "key" })
  app.back.requests.length = 0
  assert.deepEqual(await app.call("list", [["users", "sampler3"], { limit: 3 }]), sample.page)
  const reads = app.back.requests.filter(({ url }) => url.includes("/sampler3/"))
  assert.ok(reads.reduce((sum, { bytes }) => sum + bytes, 0) < 2000)

  // Version 0.1.3 has stored these changes. It does not delete the title of a deleted chat.
  await append(`${app.streams}/users/sampler3/.chats`, sample.laterChanges)
  assert.deepEqual(await app.call("list", [["users", "sampler3"], { limit: 4 }]), sample.laterPage)
})
