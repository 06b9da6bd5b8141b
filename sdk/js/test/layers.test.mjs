// Each layer of the package imports only itself and the layers below it.

import assert from "node:assert/strict"
import { readFileSync, readdirSync } from "node:fs"
import { dirname, join, sep } from "node:path"
import { test } from "node:test"

const root = join(import.meta.dirname, "../src")

/** Each folder or file of `src`, with the others that it may import. */
const BELOW = {
  core: [],
  streams: ["core"],
  answers: ["core"],
  "resumable-stream": ["core", "answers"],
  chats: ["core", "answers"],
  prompt: ["core", "answers", "chats"],
  "binary.ts": [],

  "test-server": ["core", "binary.ts"],
  bin: ["binary.ts", "test-server"],
  "index.ts": ["binary.ts", "test-server"],
}

const layerOf = (file) => file.split(sep)[0]
const textOf = (file) => readFileSync(join(root, file), "utf8")
const sources = readdirSync(root, { recursive: true }).filter((file) => file.endsWith(".ts"))

/** The files that a file imports, or from which it exports. Types count too. */
const importsOf = (file) =>
  Array.from(textOf(file).matchAll(/(?:from |import[ (])"(\.[^"]*)"/g), ([, path]) =>
    join(dirname(file), path),
  )

test("each file belongs to a layer", () => {
  assert.deepEqual(new Set(sources.map(layerOf)), new Set(Object.keys(BELOW)))
})

for (const [layer, below] of Object.entries(BELOW)) {
  test(`${layer} imports only ${["itself", ...below].join(", ")}`, () => {
    const imports = sources
      .filter((file) => layerOf(file) === layer)
      .flatMap((file) => importsOf(file).map((imported) => ({ file, imported })))
    assert.ok(imports.length > 0 || layer === "binary.ts")
    assert.deepEqual(
      imports.filter(({ imported }) => ![layer, ...below].includes(layerOf(imported))),
      [],
    )
  })
}

test("the core and streams know nothing of answers and their variables", () => {
  const general = sources.filter((file) => ["core", "streams"].includes(layerOf(file)))
  assert.deepEqual(
    general.filter((file) => /AnswerError|STREAM_(URL|AUTH)/.test(textOf(file))),
    [],
  )
})
