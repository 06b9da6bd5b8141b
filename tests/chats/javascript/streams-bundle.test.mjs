// The file with `follow` that both packages ship for pages without a bundler.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { gzipSync } from "node:zlib"
import { STREAMS_BUNDLES, bundle } from "../kit/bundle.mjs"

test("the bundle of the readers is current, and has at most 8 KB with gzip", async () => {
  const text = await bundle("streams", "readers.js")
  for (const file of STREAMS_BUNDLES)
    assert.ok(readFileSync(file, "utf8") === text, "run `npm run --prefix tests/chats bundle`")
  assert.ok(gzipSync(text).length <= 8000, `${gzipSync(text).length} bytes`)
})
