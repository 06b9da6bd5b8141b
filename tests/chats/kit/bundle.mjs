// Bundles the browser clients as ES modules. `npm run bundle` writes them into the packages.

import { readFileSync, writeFileSync } from "node:fs"
import { createRequire } from "node:module"
import { join } from "node:path"
import { build } from "esbuild"

const sdk = join(import.meta.dirname, "../../../sdk")
export const BUNDLE = join(sdk, "js/chats/client.mjs")
export const ANSWERS_BUNDLES = [
  join(sdk, "js/answers/client.mjs"),
  join(sdk, "python/streamkeeper/static/streamkeeper.js"),
]
export const TRANSPORT_BUNDLE = join(sdk, "python/streamkeeper/static/answer-transport.js")
export const STREAMS_BUNDLES = [
  join(sdk, "js/streams/client.mjs"),
  join(sdk, "python/streamkeeper/static/streams.js"),
  join(sdk, "../crates/observer/assets/streams.js"),
]
export const WRITER_BUNDLES = [
  join(sdk, "js/streams/writer.mjs"),
  join(sdk, "python/streamkeeper/static/writer.js"),
]

/** Presents the package's CommonJS files as ES modules, of which esbuild keeps only the used parts. */
const asModules = {
  name: "as-modules",
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8")
        .replace(/^const (\{[^}]*\}) = require\((".*")\)$/gm, "import $1 from $2")
        .replace(/^module\.exports = /m, "export ")
        .replace(/^exports\.(\w+) = \1$/gm, "export { $1 }"),
    })),
}

export async function bundle(layer = "chats", entry = "client.js") {
  const folder = join(sdk, "js", layer)
  const names = Object.keys(createRequire(import.meta.url)(join(folder, entry))).join(", ")
  const { outputFiles } = await build({
    stdin: { contents: `export { ${names} } from "./${entry}"`, resolveDir: folder },
    banner: { js: `// Generated from ${entry} by \`npm run --prefix tests/chats bundle\`.` },
    bundle: true,
    format: "esm",
    minify: true,
    plugins: layer === "streams" ? [asModules] : [],
    write: false,
  })
  return outputFiles[0].text
}

if (process.argv[1] === import.meta.filename) {
  writeFileSync(BUNDLE, await bundle())
  for (const file of ANSWERS_BUNDLES) writeFileSync(file, await bundle("answers"))
  writeFileSync(TRANSPORT_BUNDLE, await bundle("answers", "transport.js"))
  for (const file of STREAMS_BUNDLES) writeFileSync(file, await bundle("streams", "readers.js"))
  for (const file of WRITER_BUNDLES) writeFileSync(file, await bundle("streams", "writer/index.js"))
}
