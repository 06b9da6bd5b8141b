// The option `headers` of the server-side entry points. Each case has its own process, because a
// process warns only once.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { test } from "node:test"

const ENTRY_POINTS = [
  `require("streamkeeper/answers").createAnswers(options)`,
  `require("streamkeeper/chats").createChats(options)`,
  `require("streamkeeper/resumable-stream").createResumableStreamContext(options)
    .hasExistingStream("a").catch(() => {})`,
]

test("a function in the option `headers` causes one warning", () => {
  for (const call of ENTRY_POINTS)
    for (const [headers, expected] of [
      ["() => ({})", 1],
      ["{ Authorization: () => `Bearer a` }", 1],
      ["{ Authorization: `Bearer a` }", 0],
    ]) {
      const options = `const options = { url: "http://127.0.0.1:1/v1/stream", headers: ${headers} }`
      const script = [options, call, call, "process.exit()"].join(";")
      const { status, stderr } = spawnSync(process.execPath, ["-e", script], { encoding: "utf8" })
      assert.equal(status, 0, stderr)
      assert.equal(stderr.split("`headers` contains a function").length - 1, expected, script)
    }
})
