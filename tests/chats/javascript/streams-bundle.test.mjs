// The single files for pages, and what a bundler takes from the npm package.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { gzipSync } from "node:zlib"
import { build } from "esbuild"
import { COMMITTED, PACKAGE, bundle } from "../../../sdk/js/scripts/bundles.mjs"

test("the committed bundles are current", async () => {
  for (const [file, source] of Object.entries(COMMITTED)) {
    const isCurrent = readFileSync(join(PACKAGE, file), "utf8") === (await bundle(source))
    assert.ok(isCurrent, `${file} is outdated. Run \`npm run --prefix sdk/js bundle\``)
  }
})

test("the bundle of the readers has at most 9.5 KB with gzip", () => {
  const { length } = gzipSync(readFileSync(join(PACKAGE, "streams/client.mjs")))
  assert.ok(length <= 9500, `${length} bytes`)
})

test("a bundler gives the writer and the worker only to a page that imports them", async () => {
  for (const name of ["follow", "openWriter", "work"]) {
    const stdin = { contents: `export { ${name} } from "streamkeeper/streams"`, resolveDir: PACKAGE }
    const { outputFiles } = await build({ stdin, bundle: true, format: "esm", write: false })
    // A worker's handler can open a writer.
    assert.equal(outputFiles[0].text.includes("Producer-Seq"), name !== "follow")
    assert.equal(outputFiles[0].text.includes("retry_pause_ms"), name === "work")
  }
})
