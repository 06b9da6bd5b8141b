// The single files for pages without a bundler. `npm run build` writes those of this package.
// `npm run bundle` writes the committed ones, so that pip and cargo need no Node.js.

import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { build } from "esbuild"

export const PACKAGE = join(import.meta.dirname, "..")

/** Each file, and its source in `src`. */
export const PUBLISHED = {
  "answers/client.mjs": "answers/client.ts",
  "chats/client.mjs": "chats/client.ts",
  "streams/client.mjs": "streams/readers.ts",
  "streams/writer.mjs": "streams/writer/index.ts",
}

export const COMMITTED = {
  "../../crates/observer/assets/streams.js": "streams/readers.ts",
  "../python/streamkeeper/static/answer-transport.js": "answers/transport.ts",
  "../python/streamkeeper/static/streamkeeper.js": "answers/client.ts",
  "../python/streamkeeper/static/streams.js": "streams/readers.ts",
  "../python/streamkeeper/static/writer.js": "streams/writer/index.ts",
}

/** A module and its imports, as the text of one minified ES module. */
export async function bundle(source) {
  const { outputFiles } = await build({
    entryPoints: [join(PACKAGE, "src", source)],
    banner: { js: `// Generated from sdk/js/src/${source} by sdk/js/scripts/bundles.mjs.` },
    bundle: true,
    format: "esm",
    minify: true,
    write: false,
  })
  return outputFiles[0].text
}

if (import.meta.main) {
  for (const [file, source] of Object.entries(COMMITTED))
    writeFileSync(join(PACKAGE, file), await bundle(source))
}
