// Compiles `src` to `dist`, and writes the single files for pages. `npm run check` checks the types.
//
// npm runs this script before it packs this folder, and when another project installs the folder.
// In both cases npm omits the development dependencies, so the script installs them. It changes
// nothing if the output is current, because other programs may be using it.

import { execFileSync, execSync } from "node:child_process"
import { createHash } from "node:crypto"
import * as fs from "node:fs"
import { dirname, join } from "node:path"

process.chdir(join(import.meta.dirname, ".."))

const INPUTS = ["src/**/*.ts", "scripts/*.mjs", "package*.json", "tsconfig.json"]
const STAMP = "dist/.source-hash"
const TSC = "node_modules/typescript/bin/tsc"

/** The standard output of `npm pack` must contain only the name of its file. */
const TO_STDERR = { stdio: ["ignore", process.stderr, process.stderr] }

const readIfPresent = (path) => (fs.existsSync(path) ? fs.readFileSync(path, "utf8") : undefined)

function sourceHash() {
  const hash = createHash("sha256")
  for (const path of fs.globSync(INPUTS).sort()) hash.update(path).update(fs.readFileSync(path))
  return hash.digest("hex")
}

function installTools() {
  const { devDependencies } = JSON.parse(fs.readFileSync("package.json", "utf8"))
  const isInstalled = (name) =>
    JSON.parse(readIfPresent(`node_modules/${name}/package.json`) ?? "{}").version ===
    devDependencies[name]
  if (["typescript", "esbuild"].every(isInstalled)) return
  // npm passes its own options to scripts, so these flags undo those that would change the result.
  const flags = "--prefix . --no-global --no-dry-run --include=dev --include=optional"
  execSync(`npm ci --ignore-scripts --no-audit --no-fund ${flags}`, TO_STDERR)
}

async function writeBundles() {
  const { PUBLISHED, bundle } = await import("./bundles.mjs")
  for (const [file, source] of Object.entries(PUBLISHED)) {
    fs.mkdirSync(dirname(file), { recursive: true })
    fs.writeFileSync(file, await bundle(source))
  }
}

/** Replaces `dist` as a whole, so that no output of a deleted source remains. */
function compile(hash) {
  const folder = `dist-${process.pid}`
  try {
    execFileSync(process.execPath, [TSC, "--noCheck", "--outDir", folder], TO_STDERR)
    fs.chmodSync(join(folder, "bin/streamkeeper.js"), 0o755)
    fs.rmSync("dist", { recursive: true, force: true })
    fs.renameSync(folder, "dist")
    fs.writeFileSync(STAMP, hash)
  } finally {
    fs.rmSync(folder, { recursive: true, force: true })
  }
}

const hash = sourceHash()
if (readIfPresent(STAMP) !== hash) {
  installTools()
  await writeBundles()
  compile(hash)
}
