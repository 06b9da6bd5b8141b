// Runs the unchanged files of the examples in this process, with other imports and globals.

import { readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { join } from "node:path"

export const root = join(import.meta.dirname, "../../..")
export const source = (path) => readFileSync(join(root, path), "utf8")

// The development build of React takes several times as long.
process.env.NODE_ENV = "production"
export const installed = createRequire(join(import.meta.dirname, "../answers/apps/package.json"))

/** A module of the npm package with all its imports, so that each tab can have its own instance. */
export function bundled(path) {
  const options = { entryPoints: [join(root, path)], bundle: true, format: "cjs", external: ["react"], write: false }
  return installed("esbuild").buildSync(options).outputFiles[0].text
}

/** Returns a function that makes a new instance of the module, and returns its exports. */
export function compile(text) {
  const { code } = installed("esbuild").transformSync(text, { loader: "jsx", jsx: "automatic", format: "cjs" })
  let run
  return (imports, globals = {}) => {
    run ??= new Function("module", "require", ...Object.keys(globals), code)
    const module = {}
    run(module, (name) => imports[name] ?? installed(name), ...Object.values(globals))
    return module.exports
  }
}
