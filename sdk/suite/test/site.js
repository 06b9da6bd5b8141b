// A server with keys, and two workers of one set-up.

import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { BINARY, IS_LONG, newFolder, patiently } from "../../js/test/kit/index.mjs"
import { Chat } from "../kit/client.js"
import { Model } from "../kit/provider.js"
import { startServer } from "../kit/servers.js"
import { SETUPS, startWorker } from "../setups/index.js"

/** @import { Host } from "../kit/client.js" */
/** @typedef {Awaited<ReturnType<typeof startSite>>} Site */

/** The long form has the defaults of the packages. */
const OPTIONS = IS_LONG ? {} : { heartbeat: 1, deadAfter: 8 }

export function newKey() {
  const file = join(newFolder(), "keys.json")
  const flags = ["--keys", file, "--grant", "create,append,close,read,delete:users/"]
  return {
    file,
    secret: execFileSync(BINARY, ["key", "create", ...flags], {
      encoding: "utf8",
      stdio: "pipe",
    }).trim(),
  }
}

/** @param {string} setup */
export async function startSite(setup) {
  const key = newKey()
  const server = await startServer(["--keys", key.file])
  const programs = [server]
  const limits = SETUPS[setup].limits ?? {}

  async function addWorker(options = {}, env = {}) {
    const worker = await startWorker(
      setup,
      server,
      { ...OPTIONS, ...options },
      { STREAM_AUTH: key.secret, ...env },
    )
    programs.push(worker)
    return worker
  }
  const [first, second] = await Promise.all([addWorker(), addWorker()])

  /**
   * An answer with three tokens, read by the tab that asked and by one at another worker.
   * @param {{ at?: Host, also?: Host, chat?: Chat, earlier?: string[], saveEnd?: boolean, type?:
   *   string }} options
   */
  async function begin({ at = first, also = second, chat = new Chat(), ...question } = {}) {
    const model = new Model()
    const own = chat.ask(at, model, question)
    await Promise.all([model.say(3), own.has(3)])
    const other = await chat.resume(also).has(3)
    /**
     * Checks both tabs, and a new one.
     * @param {string} ending
     * @param {number} [count]
     */
    async function allShow(ending, count) {
      for (const tab of [own, other]) await tab.shows(model, ending, count)
      await chat.resume(also).shows(model, ending, count)
    }
    return { chat, model, own, other, allShow }
  }

  /**
   * Waits until the application has closed the model's connection.
   * @param {Model} model
   */
  const aborts = (model) =>
    patiently(
      "the model is aborted",
      async () => {
        if (limits.stopsAtNextToken) await model.say(1)
        return model.isAborted
      },
      30_000,
    )

  return { server, key, first, second, programs, limits, addWorker, begin, aborts }
}
