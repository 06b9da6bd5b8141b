// Each layer of the package imports only itself and the layers below it.

import assert from "node:assert/strict"
import { readFileSync, readdirSync } from "node:fs"
import { dirname, join, relative, sep } from "node:path"
import { test } from "node:test"
import { fileURLToPath } from "node:url"

const root = fileURLToPath(new URL("../src", import.meta.url))
const ALLOWED = {
  client: ["client"],
  answers: ["client", "answers"],
  "resumable-stream": ["client", "resumable-stream"],
  chats: ["client", "answers", "chats"],
  prompt: ["client", "chats", "prompt"],
  streams: ["client", "streams"],
}

const sources = (folder) =>
  readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name)
    return entry.isDirectory() ? sources(path) : path.endsWith(".ts") ? [path] : []
  })

for (const [layer, allowed] of Object.entries(ALLOWED)) {
  test(`${layer} imports only ${allowed.join(", ")}`, () => {
    const imports = sources(join(root, layer)).flatMap((file) =>
      [...readFileSync(file, "utf8").matchAll(/from "(\.[^"]*)"/g)].map(([, path]) => ({
        file: relative(root, file),
        layer: relative(root, join(dirname(file), path)).split(sep)[0],
      })),
    )
    assert.ok(imports.length > 0)
    assert.deepEqual(
      imports.filter(({ layer }) => !allowed.includes(layer)),
      [],
    )
  })
}
