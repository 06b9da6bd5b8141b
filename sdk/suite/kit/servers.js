// Streamkeeper alone and as a cluster, and Redis. All of them sync each write.

import { execFileSync } from "node:child_process"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { BINARY, Program, freePort, newFolder, patiently } from "../../js/test/kit/index.mjs"
import { natsBinary, redisBinary } from "./install.js"

/** @param {string} url */
export const isOk = (url) =>
  fetch(url, { signal: AbortSignal.timeout(10_000) })
    .then((response) => response.arrayBuffer().then(() => response.ok))
    .catch(() => false)

/**
 * @param {string[]} flags
 * @param {number} [core]
 */
export async function startServer(flags = [], core, binary = BINARY) {
  const port = await freePort()
  const isReady = (/** @type {string} */ log) => log.includes("listening on")
  return new Program([binary, "--listen", `127.0.0.1:${port}`, ...flags], {
    port,
    isReady,
    core,
    cwd: newFolder(),
  }).start()
}

/**
 * Three nodes on `replicas` NATS servers.
 * @param {number} replicas
 * @param {number} [core]
 */
export async function startCluster(replicas, core, binary = BINARY) {
  const ports = () => Promise.all(Array.from({ length: replicas }, freePort))
  const clients = await ports()
  const monitors = await ports()
  const routes = await ports()
  const urls = (/** @type {number[]} */ ports) =>
    ports.map((port) => `nats://127.0.0.1:${port}`).join(",")
  const starting = clients.map((port, n) => {
    const cwd = newFolder()
    const lines = [
      `server_name: s${n}`,
      `listen: 127.0.0.1:${port}`,
      `http: 127.0.0.1:${monitors[n]}`,
    ]
    lines.push("jetstream { store_dir: data, sync_interval: always }")
    if (replicas > 1)
      lines.push(`cluster { name: sdk, listen: 127.0.0.1:${routes[n]}, routes: [${urls(routes)}] }`)
    writeFileSync(join(cwd, "nats.conf"), lines.join("\n"))
    const isReady = () => isOk(`http://127.0.0.1:${monitors[n]}/healthz`)
    return new Program([natsBinary(), "--config", "nats.conf"], {
      port,
      isReady,
      core,
      cwd,
    }).start()
  })
  const nats = await Promise.all(starting)
  const flags = [
    "--storage",
    "jetstream",
    "--nats",
    urls(clients),
    "--nats-monitor",
    monitors.map((port) => `http://127.0.0.1:${port}`).join(","),
    "--nats-replicas",
    `${replicas}`,
  ]
  // On a busy machine, living nodes miss the default lease.
  flags.push("--cluster-lease", "5s")
  const nodes = await Promise.all(
    ["a", "b", "c"].map((name) => startServer([...flags, "--node-name", name], core, binary)),
  )
  await patiently("each node has a third of the shards", () => {
    const status = String(execFileSync(binary, ["cluster", "--nats", urls(clients), "status"]))
    return status.match(/ up +4 /g)?.length === 3
  })
  return { nodes, nats }
}

/** @param {number} [core] */
export async function startRedis(core) {
  const port = await freePort()
  const flags = [
    "--bind",
    "127.0.0.1",
    "--port",
    port,
    "--save",
    "",
    "--appendonly",
    "yes",
    "--appendfsync",
    "always",
  ]
  return new Program([redisBinary(), ...flags], { port, core, cwd: newFolder() }).start()
}
