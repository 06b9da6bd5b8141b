// The errors that apps/minimal shows and logs. sdk/suite checks reloads, stops, kills and proxies.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { Program, eventually, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { Chat, TIMES, startApplication, words } from "./kit.mjs"

const folder = newFolder()
const keys = join(folder, "keys.json")
const key = Program.run("key", "create", "--keys", keys, "--grant", "create,append,close,read,delete:users/").trim()
const server = await Program.server("--keys", keys).start()
const env = { STREAM_URL: `${server.url}/v1/stream`, STREAM_AUTH: key, ...TIMES }
const [first, second] = await Promise.all([startApplication(env), startApplication(env)])
after(() => Program.endAll())

describe("errors", { concurrency: true }, () => {
  test("readers get the text and an error event when the model throws, and only the log has the reason", async () => {
    const chat = new Chat()
    const own = chat.ask(first, "h 9 50 throw=3")
    await own.done
    for (const reader of [own, chat.resume(second)]) {
      assert.deepEqual(await reader.result(), ["error", words("h", 3)])
      assert.doesNotMatch(reader.error, /secret/)
    }
    await eventually("the reason", () => first.log.includes("the secret reason of the model"))
  })

  test("a wrong key is an error for the page, and no model is asked", async () => {
    const worker = await startApplication({ ...env, STREAM_AUTH: "wrong" })
    const reader = new Chat().ask(worker, "k 1 1")
    await reader.done
    assert.equal(reader.status, 503)
    assert.match(reader.error, /unauthorized/)
    await eventually("the cause", () => /401 invalid_token.*the key is missing or wrong/.test(worker.log))
    assert.doesNotMatch(worker.log, /finished/)
  })
})
