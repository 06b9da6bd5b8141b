// The code of docs/ai/frameworks.md is the code that the tests run.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { readFileSync, readdirSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { Program } from "../../sdk/js/test/kit/index.mjs"

const FOLDERS = [".", "answers/apps/minimal", "tanstack-ai"]
const read = (...path) => readFileSync(join(import.meta.dirname, ...path), "utf8").replace(/^ +| +$/gm, "")

test("the code of the page is tested", () => {
  const code = FOLDERS.flatMap((folder) => {
    const entries = readdirSync(join(import.meta.dirname, folder), { withFileTypes: true })
    return entries.filter((entry) => entry.isFile()).map(({ name }) => read(folder, name))
  })
  const blocks = [...read("../../docs/ai/frameworks.md").matchAll(/^```(\w*)\n([^]*?)\n```$/gm)]
  assert.ok(blocks.length > 3, `only ${blocks.length} blocks were found`)
  for (const [, language, text] of blocks) {
    assert.ok(
      language === "sh" || code.some((file) => file.includes(text)),
      `no file in ${FOLDERS} has this code:\n${text}`,
    )
  }
})

/** The folder with the compiled Elixir client. */
const elixir = process.env.STREAMKEEPER_ELIXIR_CLIENT
test(
  "the Elixir client writes and reads",
  { skip: !elixir && "the Elixir client is not installed" },
  async (context) => {
    context.after(() => Program.endAll())
    const { url } = await Program.server().start()
    const code = read("client.exs").replaceAll("localhost:4437", new URL(url).host)
    assert.match(execFileSync("elixir", ["-pa", elixir, "-e", code], { encoding: "utf8" }), /Each word is stored\.\n$/)
  },
)
