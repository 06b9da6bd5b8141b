// The JavaScript set-ups. All but Hono are projects of their own, with the package as `npm pack`
// makes it.

import { createHash } from "node:crypto"
import { cpSync, readFileSync, readdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import { ROOT, newFolder } from "../../js/test/kit/index.mjs"
import { installNpm, oncePerVersion, run } from "../kit/install.js"

const APPS = join(ROOT, "sdk/suite/apps/js")
const EXPRESS = "express@5.3.0"
const env = { NEXT_TELEMETRY_DISABLED: "1", DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" }
let tarball = ""

function pack() {
  const folder = newFolder()
  run(["npm", "pack", "--silent", join(ROOT, "sdk/js")], folder)
  return join(folder, readdirSync(folder)[0])
}

/** A hash of the package and the applications. */
function sourceVersion() {
  const entries = readdirSync(APPS, { recursive: true, withFileTypes: true })
  const apps = entries.filter((it) => it.isFile()).map((it) => join(it.parentPath, it.name))
  const hash = createHash("sha256")
  for (const file of [tarball, ...apps.sort()]) hash.update(readFileSync(file))
  return hash.digest("hex")
}

/**
 * @param {string} name
 * @param {string[]} packages
 * @param {string} start
 * @param {string} [build]
 * @returns {import("./setup.js").Setup}
 */
const project = (name, packages, start, build) => ({
  prepare() {
    const cwd = installNpm(name, packages)
    const withTools = { ...env, PATH: `${join(cwd, "node_modules/.bin")}:${process.env.PATH}` }
    tarball ||= pack()
    oncePerVersion(join(cwd, "built"), `${sourceVersion()} ${build}`, () => {
      rmSync(join(cwd, "node_modules/streamkeeper"), { recursive: true, force: true })
      run(["tar", "-xzf", tarball, "--transform=s,^package,node_modules/streamkeeper,"], cwd)
      cpSync(APPS, cwd, { recursive: true })
      if (build) run(build.split(" "), cwd, withTools)
    })
    return { program: "env", args: start, cwd, env: withTools }
  },
})

/** @type {Record<string, import("./setup.js").Setup>} */
export const JAVASCRIPT = {
  hono: { prepare: () => ({ program: process.execPath, args: "hono.js", cwd: APPS }) },
  express: project("express", [EXPRESS], "node express.js"),
  fastify: project("fastify", ["fastify@5.12.13"], "node fastify.js"),
  next: project(
    "next",
    ["next@16.5.3", "react@19.3.1", "react-dom@19.3.1"],
    "next start next -H 127.0.0.1",
    "next build next",
  ),
  bun: {
    ...project("bun", ["bun@1.5.0"], "BUN_CONFIG_MAX_HTTP_REQUESTS=4096 bun bun.js"),
    limits: { dropsStalledClients: true },
  },
  // The command `deno` of npm is a wrapper that does not pass signals on.
  deno: project(
    "deno",
    ["deno@2.9.11"],
    "node_modules/deno/deno run --allow-net=127.0.0.1 --allow-env --allow-read deno.js",
  ),
  workerd: {
    ...project(
      "workerd",
      ["workerd@1.20270101.1", "esbuild@0.28.2"],
      "workerd serve workerd.capnp --socket-addr http=127.0.0.1:PORT",
      "esbuild workerd.js --bundle --format=esm --conditions=workerd,worker --log-level=warning --outfile=bundle.js",
    ),
    limits: { hasNoDeadline: true, exitsWithLastClient: true },
  },
}
