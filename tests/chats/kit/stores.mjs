// One server and a cluster, with the same methods to back them up, restore them and search their
// files.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { cpSync, rmSync } from "node:fs"
import { join } from "node:path"
import { BINARY, Program, freePort, newFolder } from "../../../sdk/js/test/kit/index.mjs"

function contains(folder, text) {
  const { status, stderr } = spawnSync("grep", ["-raq", text, folder])
  assert.ok(status === 0 || status === 1, String(stderr))
  return status === 0
}

export class SingleServer {
  #backup

  constructor(server) {
    this.server = server
    this.#backup = join(newFolder(), "backup")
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
        BINARY,
        ...["--listen", address, "--node-name", name, "--shards", "2"],
        ...["--storage", "jetstream", "--nats", this.#url, "--nats-replicas", "1"],
        // No machine loses its power here.
        "--nats-skip-sync-check",
        // On a busy machine, living nodes miss the default lease.
        ...["--cluster-lease", "20s"],
      ]),
  )
  server = this.#nodes[0]

  constructor(t) {
    t.after(() => this.#stop())
    this.#folder = newFolder()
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
    const port = await freePort()
    const flags = ["-js", "-a", "127.0.0.1", "-p", port, "-sd", this.#path("nats")]
    const program = process.env.STREAMKEEPER_NATS_SERVER ?? "nats-server"
    const isReady = (log) => log.includes("Server is ready")
    this.#nats = await new Program([program, ...flags], { port, isReady }).start()
    this.#url = `nats://127.0.0.1:${port}`
  }

  async #stop() {
    for (const program of [...this.#nodes, this.#nats]) await program?.kill()
  }
}
