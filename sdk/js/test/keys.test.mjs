// STREAM_AUTH belongs to the server of STREAM_URL.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { createAnswers } from "streamkeeper/answers"
import { createChats } from "streamkeeper/chats"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"
import { settle } from "../dist/answers/options.js"
import { Program, ROOT, newFolder, proxy } from "./kit/index.mjs"

const keys = ["--keys", join(newFolder(), "keys.json")]
const key = Program.run("key", "create", ...keys, "--grant", "*:*").trim()
const server = await Program.server(...keys).start()
after(() => Program.endAll())
const own = `${server.url}/v1/stream`

function withVariables(variables, create) {
  const before = process.env
  process.env = variables
  try {
    return create()
  } finally {
    process.env = before
  }
}

test("the shared cases pass", () => {
  for (const given of JSON.parse(readFileSync(join(ROOT, "sdk/cases/keys.json")))) {
    const { STREAM_URL, sent, ...options } = given
    const { headers } = withVariables({ STREAM_URL, STREAM_AUTH: "variable" }, () =>
      settle(options),
    )
    assert.equal(headers.authorization ?? null, sent && `Bearer ${sent}`, JSON.stringify(given))
  }
})

/** One request of each entry point that reads the variables. */
const CALLS = {
  answers: (options) => createAnswers(options).status("missing"),
  chats: (options) => createChats(options).load(["ada", "missing"]),
  "resumable-stream": (options) => createResumableStreamContext(options).hasExistingStream("a"),
}

for (const [name, call] of Object.entries(CALLS)) {
  const callWith = (options, STREAM_AUTH = key) =>
    withVariables({ STREAM_URL: own, STREAM_AUTH }, () => call(options))

  test(`${name}: the server of STREAM_URL receives STREAM_AUTH`, async () => {
    await callWith(undefined)
    await callWith({ url: `${own}/folder` })
  })

  test(`${name}: another server does not receive STREAM_AUTH, and its 401 says why`, async (context) => {
    const other = await proxy(context, server)
    const url = `${other.url}/v1/stream`
    const message = /401 .*STREAM_AUTH was not sent.*STREAM_URL/
    await assert.rejects(callWith({ url }), { code: "unauthorized", message })
    assert.ok(other.requests.every(({ headers }) => !headers.authorization))

    await callWith({ url, headers: { Authorization: `Bearer ${key}` } })
    const usual = { message: /the key is missing or wrong/ }
    await assert.rejects(callWith({ url, headers: { Authorization: "Bearer wrong" } }), usual)
    await assert.rejects(callWith({ url }, ""), usual)
  })
}

test("resumable-stream sends no key without STREAM_URL", async () => {
  const call = () => CALLS["resumable-stream"]({ url: own })
  await assert.rejects(withVariables({ STREAM_AUTH: key }, call), { code: "unauthorized" })
})
