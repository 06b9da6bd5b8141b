// Tries what the manual says about the reference server: each difference, and the commands that copy.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { promisify } from "node:util"
import { ours, reference } from "./servers.mjs"

const DIFFERENCES = readFileSync(new URL("../../../docs/reference/differences.md", import.meta.url), "utf8")
const COMING_FROM = readFileSync(new URL("../../../docs/start/coming-from.md", import.meta.url), "utf8")
const JSON_TYPE = { "content-type": "application/json" }
const TEXT_TYPE = { "content-type": "text/plain" }
const LONG = "x".repeat(257)
const CHANGE = '{"headers":{"operation":"insert","offset":"mine"}}'
const NO_CHANGE = '{"headers":{"operation":"print"}}'

/** An example for each row. `returns` is what we return, unless the row names an error code. */
const EXAMPLES = {
  "half of a surrogate pair in JSON": { body: '"\\ud83d"', returns: '["\\ufffd"]' },
  "a long JSON number, or a repeated key": { body: "9007199254740993", returns: "[9007199254740993]" },
  "a table's message with its own `headers.offset`": { body: CHANGE, returns: `[${CHANGE}]` },
  "a message with an unknown `headers.operation`": { body: NO_CHANGE, returns: `[${NO_CHANGE}]` },
  "`%2F` in a name": { name: "a%2Fb", read: "a/b", returns: "[1]" },
  "JSON that is not UTF-8": { body: Buffer.from('"é"', "latin1") },
  "JSON nested deeper than 126 levels": { body: '{"a":'.repeat(127) + 1 + "}".repeat(127) },
  "a body above 16 MiB": { body: "1" + " ".repeat(16 << 20) },
  "a name with control or invisible characters": { name: "a\u202eb" },
  "a name with an encoded segment `.` or `..`": { name: "..%2Fa" },
  "a name above 1,024 bytes, or not in UTF-8": { name: "caf%E9" },
  "a producer id above 256 bytes": { append: { "producer-id": LONG, "producer-epoch": "0", "producer-seq": "0" } },
  "a `Stream-Seq` that is empty or above 256 bytes": { append: { "stream-seq": LONG } },
  "a malformed content type, such as `json`": {
    create: { "content-type": "json" },
    append: { "content-type": "application/octet-stream" },
  },
  "text in another charset than its stream": {
    create: TEXT_TYPE,
    append: { "content-type": "text/plain; charset=utf-16" },
  },
  "an unknown `Content-Encoding`": { append: { "content-encoding": "compress" } },
  "a TTL above 100 years": { create: { "stream-ttl": "3155760001" } },
  "an expiry time that is not RFC 3339": { create: { "stream-expires-at": "2999-01-01T00:00" } },
  "`live=auto`": { read: "a?offset=-1&live=auto" },
  "your own parameter with the name of an extension, such as `where`": { read: "a?where=id=2", returns: "[]" },
}

/** Creates a stream, appends and reads. Returns the first refusal, or the response to the read. */
async function attempt(base, { name = "a", read = name, body = "1", create, append }) {
  const folder = `${base}/${randomUUID()}`
  const created = await fetch(`${folder}/${name}`, { method: "PUT", headers: { ...JSON_TYPE, ...create } })
  if (!created.ok) return created
  const appended = await fetch(`${folder}/${name}`, { method: "POST", headers: { ...JSON_TYPE, ...append }, body })
  return appended.ok ? fetch(`${folder}/${read}`) : appended
}

test("each listed difference exists", async () => {
  const table = DIFFERENCES.split("## Input")[1].match(/^\| .*/gm)
  const rows = table.slice(1).map((row) => row.slice(2).split(" | "))
  assert.deepEqual(
    rows.map(([input]) => input),
    Object.keys(EXAMPLES),
  )
  for (const [input, here] of rows) {
    const example = EXAMPLES[input]
    const theirs = await attempt(reference, example)
    const received = await attempt(ours, example)
    if (example.returns) {
      assert.equal(await received.text(), example.returns, input)
      assert.notEqual(await theirs.text(), example.returns, input)
    } else {
      assert.equal(`\`${(await received.json()).code}\``, here, input)
      assert.equal(theirs.status, 200, input)
    }
  }
})

/** Runs commands in which `streamkeeper` is the binary under test. */
function shell(commands) {
  const script = `streamkeeper() { "$STREAMKEEPER_BIN" "$@"; }\n${commands}`
  const env = { ...process.env, OLD: reference, STREAM_URL: ours }
  return promisify(execFile)("bash", ["-e", "-c", script], { env })
}

test("the commands copy all data, and a saved offset is refused", async () => {
  const orders = [...Array.from({ length: 20 }, (_, id) => ({ id })), [1, [2]], [], null]
  const log = "one\r\n\n 😀 without a line ending"
  await fetch(`${reference}/build-log`, { method: "PUT", headers: TEXT_TYPE, body: log })
  await fetch(`${reference}/orders`, { method: "PUT", headers: JSON_TYPE })
  const row = { type: "todo", key: "1", value: { offset: "1" }, headers: { operation: "insert" } }
  await fetch(`${reference}/todos`, { method: "PUT", headers: JSON_TYPE, body: JSON.stringify([row, row]) })
  const offsets = []
  for (const order of [...orders, "Great 😀".slice(0, 7)]) {
    const request = { method: "POST", headers: JSON_TYPE, body: JSON.stringify([order]) }
    offsets.push((await fetch(`${reference}/orders`, request)).headers.get("stream-next-offset"))
  }

  await shell(COMING_FROM.split("### Move from")[1].match(/```sh\n(.*?)```/s)[1])

  assert.deepEqual(await (await fetch(`${ours}/orders`)).json(), [...orders, "Great \ufffd"])
  assert.equal(await (await fetch(`${ours}/build-log`)).text(), log)
  assert.deepEqual(await (await fetch(`${ours}/todos?message-offsets=false`)).json(), [row, row])
  const saved = await fetch(`${ours}/orders?offset=${offsets[9]}`)
  assert.equal((await saved.json()).code, "offset_stale")
})

test("an export of the reference server names the commands that work", async () => {
  await assert.rejects(shell('streamkeeper log export "$OLD"'), ({ stderr }) => {
    assert.match(stderr, /streamkeeper read OLD \| streamkeeper append NEW --json/)
    assert.doesNotMatch(stderr, /--url/)
    return true
  })
})
