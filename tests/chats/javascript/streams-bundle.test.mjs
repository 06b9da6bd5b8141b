// The files with `follow` and `openWriter` that both packages ship for pages without a bundler.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { gzipSync } from "node:zlib"
import { build } from "esbuild"
import { STREAMS_BUNDLES, WRITER_BUNDLES, bundle } from "../kit/bundle.mjs"

test("the bundle of the readers is current, and has at most 8 KB with gzip", async () => {
  const text = await bundle("streams", "readers.js")
  for (const file of STREAMS_BUNDLES)
    assert.ok(readFileSync(file, "utf8") === text, "run `npm run --prefix tests/chats bundle`")
  assert.ok(gzipSync(text).length <= 8000, `${gzipSync(text).length} bytes`)
})

test("the bundle of the writer is current", async () => {
  const text = await bundle("streams", "writer/index.js")
  for (const file of WRITER_BUNDLES)
    assert.ok(readFileSync(file, "utf8") === text, "run `npm run --prefix tests/chats bundle`")
})

test("a bundler gives the writer and the worker only to a page that imports them", async () => {
  const resolveDir = join(import.meta.dirname, "../../../sdk/js")
  for (const name of ["follow", "openWriter", "work"]) {
    const stdin = { contents: `export { ${name} } from "streamkeeper/streams"`, resolveDir }
    const { outputFiles } = await build({ stdin, bundle: true, format: "esm", write: false })
    assert.equal(outputFiles[0].text.includes("Producer-Seq"), name === "openWriter")
    assert.equal(outputFiles[0].text.includes("wake_id"), name === "work")
  }
})
