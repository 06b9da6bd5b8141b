// Runs the code of docs/operations/login.md as it is written.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import { readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { after } from "node:test"
import { memoryAdapter } from "better-auth/adapters/memory"
import { toNodeHandler } from "better-auth/node"
import { BINARY, Program, ROOT, newFolder, serveHttp } from "../../../sdk/js/test/kit/index.mjs"

const guide = readFileSync(join(ROOT, "docs/operations/login.md"), "utf8")
const blocks = [...guide.matchAll(/^```\w+\n(.*?)^```/gms)].map(([, code]) => code)
export const [commands, application, page] = blocks

/** Runs the guide's commands for a provider at this origin. Returns the server, with the application's key. */
export async function startServer(origin, edit = (text) => text) {
  const cwd = newFolder()
  const lines = edit(commands.replaceAll("https://app.example", origin)).replaceAll("\\\n", "").trim().split("\n")
  const [createKey, serve] = lines.map((line) => line.replace(/^streamkeeper/, BINARY))
  execFileSync("sh", ["-c", createKey], { cwd })
  // Readers reconnect often, so that they soon present a new token.
  const command = (address) => ["sh", "-c", `exec ${serve} --listen ${address} --sse-lifetime 2s`]
  const server = await new Program(command, { cwd }).start()
  return Object.assign(server, { key: readFileSync(join(cwd, "app.key"), "utf8").trim() })
}

/** Imports code of the guide, in which the given names are defined. */
export async function load(code, names) {
  const folder = newFolder()
  const id = randomUUID()
  globalThis[id] = names
  symlinkSync(join(ROOT, "tests/integrations/login/node_modules"), join(folder, "node_modules"))
  writeFileSync(join(folder, "guide.mjs"), `const { ${Object.keys(names)} } = globalThis["${id}"]\n${code}`)
  return import(join(folder, "guide.mjs"))
}

/** A `fetch` that keeps cookies, as a user's browser does. It follows no redirect. */
export function browserAt(origin) {
  const cookies = new Map()
  return async (path, json) => {
    const headers = { Origin: origin, Cookie: [...cookies.values()].join("; "), "Content-Type": "application/json" }
    const init = { method: json ? "POST" : "GET", headers, body: JSON.stringify(json), redirect: "manual" }
    const response = await fetch(new URL(path, origin), init)
    assert.ok(response.status < 400, `${path}: ${response.status}`)
    for (const line of response.headers.getSetCookie()) cookies.set(line.split("=")[0], line.split(";")[0])
    return response
  }
}

/** Starts the guide's application. `intercept` returns a true value if it has handled a request. */
export async function startBetterAuth({ edit = (text) => text, intercept = () => false } = {}) {
  const tables = ["user", "session", "account", "verification", "jwks", "organization", "member", "invitation"]
  const database = Object.fromEntries(tables.map((name) => [name, []]))
  const settings = { database: memoryAdapter(database), secret: randomUUID(), emailAndPassword: { enabled: true } }
  const handle = (request, response) => intercept(request, response) || toNodeHandler(auth)(request, response)
  const origin = await serveHttp(handle, { after })
  const { auth } = await load(edit(application.replaceAll("https://app.example", origin)), { settings })
  async function signUp(name) {
    const browser = browserAt(origin)
    const call = async (path, json) => (await browser(`/api/auth/${path}`, json)).json()
    const { user } = await call("sign-up/email", { name, email: `${name}@example.com`, password: randomUUID() })
    return { id: user.id, browser, call, token: async () => (await call("token")).token }
  }
  return { origin, auth, database, signUp }
}
