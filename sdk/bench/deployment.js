// Starts the store and the worker of a case.

import { generateKeyPairSync, randomUUID, sign } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import {
  BINARY,
  Program,
  ROOT,
  freePort,
  newCertificate,
  newFolder,
} from "../js/test/kit/index.mjs"
import { PYTHON_ENV, installPython } from "../suite/kit/install.js"
import { startCluster, startRedis, startServer } from "../suite/kit/servers.js"
import { THINK_MS } from "./tokens.js"

/**
 * @import { Case } from "./scenarios.js"
 * @typedef {{ binary: string, sdk: string }} Build a server, and the folder with its packages
 */

/** @type {Build} */
export const OWN_BUILD = { binary: BINARY, sdk: join(ROOT, "sdk") }

/** The measured process has one core. All others share the second. */
export const [MEASURED_CORE, SHARED_CORE] = [0, 1]
export const PYTHON_PACKAGES = [
  "fastapi==0.172.0",
  "uvicorn[standard]==0.59.1",
  "redis[hiredis]==8.2.1",
]
const DISTANT_MS = 20
const cwd = import.meta.dirname

/** @param {Case["store"]} store */
const usesRedis = (store) => store === "redis" || store === "resumable"

/** An identity provider: the server's flags, and a function that issues the token of a user. */
export function newIssuer() {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519")
  const file = join(newFolder(), "jwks.json")
  writeFileSync(file, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }))
  const grant = "create,append,close,read,delete:{sub}/"
  return {
    flags: [
      "--jwt-issuer",
      "bench",
      "--jwt-audience",
      "bench",
      "--jwks",
      file,
      "--jwt-grant",
      grant,
    ],
    login(/** @type {string} */ sub) {
      const parts = [
        { alg: "EdDSA" },
        {
          iss: "bench",
          aud: "bench",
          sub,
          jti: randomUUID(),
          exp: Math.round(Date.now() / 1000) + 3600,
        },
      ]
      const text = parts
        .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
        .join(".")
      return `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`
    },
  }
}

/**
 * @param {Case} measured
 * @param {string} binary
 * @returns {Promise<{ stores: Program[], env?: NodeJS.ProcessEnv, login?: (user: string) => string
 *   }>}
 */
async function startStore({ store, variant, load }, binary) {
  const core = load === "alone" ? MEASURED_CORE : SHARED_CORE
  if (usesRedis(store)) return { stores: [await startRedis(core)] }
  if (variant === "cluster") {
    const { nodes, nats } = await startCluster(3, core, binary)
    return { stores: [...nodes, ...nats] }
  }
  if (variant === "tls") {
    const { cert, key, env } = newCertificate()
    const flags = ["--tls-cert", cert, "--tls-key", key]
    return { stores: [await startServer(flags, core, binary)], env }
  }
  const issuer = variant === "tokens" ? newIssuer() : undefined
  return { stores: [await startServer(issuer?.flags, core, binary)], login: issuer?.login }
}

/**
 * @param {Program} target
 * @param {number} roundTripMs
 */
export async function startDistance(target, roundTripMs) {
  const port = await freePort()
  return new Program([process.execPath, "distance.js", port, target.port, roundTripMs], {
    port,
    cwd,
    core: SHARED_CORE,
  }).start()
}

/**
 * @param {Case} measured
 * @param {NodeJS.ProcessEnv} env
 */
async function startWorker({ language, store }, env) {
  const command =
    language === "node"
      ? [process.execPath, "workers/node.js"]
      : [installPython("bench", PYTHON_PACKAGES), "workers/python.py"]
  const port = await freePort()
  return new Program([...command, store, port], {
    port,
    cwd,
    core: MEASURED_CORE,
    env: { ...PYTHON_ENV, ...env },
  }).start()
}

/** @typedef {Awaited<ReturnType<typeof deploy>>} Deployment */

/** @param {Case} measured */
export async function deploy(measured, { binary, sdk } = OWN_BUILD) {
  const { stores, env, login } = await startStore(measured, binary)
  const roundTripMs = measured.load === "first" ? measured.count : DISTANT_MS
  const { port } =
    measured.variant === "distant" ? await startDistance(stores[0], roundTripMs) : stores[0]
  const scheme = measured.variant === "tls" ? "https" : "http"
  const url = usesRedis(measured.store)
    ? `redis://127.0.0.1:${port}`
    : `${scheme}://127.0.0.1:${port}/v1/stream`
  const thinkMs = measured.load === "first" ? THINK_MS : 0
  const own = {
    ...env,
    SDK: sdk,
    PYTHONPATH: join(sdk, "python"),
    STREAM_URL: url,
    VARIANT: measured.variant,
    THINK_MS: `${thinkMs}`,
  }
  const worker = measured.load === "alone" ? undefined : await startWorker(measured, own)
  return { ...measured, url, stores, worker, login }
}
