// One server and a cluster, with the same methods to back them up, restore them and search their
// files.

import assert from "node:assert/strict"
import { spawn, spawnSync } from "node:child_process"
import { once } from "node:events"
import { cpSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { binaryPath } from "../../../sdk/js/binary.js"
import { Program, eventually } from "../../../sdk/js/test/kit.mjs"

function newFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), "streamkeeper-store-"))
  t.after(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}

function contains(folder, text) {
  const { status, stderr } = spawnSync("grep", ["-raq", text, folder])
  assert.ok(status === 0 || status === 1, String(stderr))
  return status === 0
}

export class SingleServer {
  #backup

  constructor(t, server) {
    this.server = server
    this.#backup = join(newFolder(t), "backup")
  }

  backUp() {
    Program.run("backup", this.server.data, this.#backup)
  }

  async restore() {
    await this.server.kill()
    rmSync(this.server.data, { recursive: true })
    cpSync(this.#backup, this.server.data, { recursive: true })
    await this.server.start()
  }

  contains = (text) => contains(this.server.data, text)
}

/** Two nodes on one NATS server. `server` is the first node. */
export class Cluster {
  #folder
  #nats
  #url
  #nodes = ["a", "b"].map(
    (name) =>
      new Program((address) => [
        binaryPath(),
        [
          ...["--listen", address, "--node-name", name, "--shards", "2"],
          ...["--storage", "jetstream", "--nats", this.#url, "--nats-replicas", "1"],
          // On a busy machine, living nodes miss the default lease.
          ...["--cluster-lease", "20s"],
        ],
      ]),
  )
  server = this.#nodes[0]

  constructor(t) {
    t.after(() => this.#stop())
    this.#folder = newFolder(t)
  }

  async start() {
    await this.#startNats()
    for (const node of this.#nodes) await node.start()
    return this
  }

  backUp() {
    Program.run("backup", this.#url, this.#path("backup"))
  }

  /** Imports the backup into an empty cluster, as the operators' guide says. */
  async restore() {
    await this.#stop()
    rmSync(this.#path("nats"), { recursive: true })
    await this.#startNats()
    const file = this.#path("restore.jsonl")
    Program.run("log", "export", this.#path("backup"), "-o", file)
    Program.run("log", "import", file, this.#url, "--shards", "2", "--nats-replicas", "1")
    for (const node of this.#nodes) await node.start()
  }

  contains = (text) => contains(this.#path("nats"), text)

  #path = (name) => join(this.#folder, name)

  async #startNats() {
    const flags = ["-js", "-a", "127.0.0.1", "-p", "-1", "-sd", this.#path("nats")]
    const program = process.env.STREAMKEEPER_NATS ?? "nats-server"
    this.#nats = spawn(program, flags, { stdio: ["ignore", "ignore", "pipe"] })
    await once(this.#nats, "spawn")
    let log = ""
    this.#nats.stderr.on("data", (text) => (log += text))
    await eventually("NATS is ready", () => log.includes("Server is ready"))
    this.#url = `nats://${/client connections on (\S+)/.exec(log)[1]}`
  }

  async #stop() {
    for (const node of this.#nodes) if (node.url) await node.kill()
    if (this.#nats?.kill("SIGKILL")) await once(this.#nats, "exit")
  }
}
