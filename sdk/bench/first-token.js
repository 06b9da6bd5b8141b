// The time from a question to its first token, with a distant store and an otherwise idle worker.

import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { ask, open, read } from "./client.js"
import { medians } from "./report.js"
import { TOKEN } from "./tokens.js"

/** @import { Deployment } from "./deployment.js" */

const SAMPLES = 5

/** Time for the requests that follow the end of an answer, or the opening of a tab. */
const SETTLE_MS = 400

let names = 0

/**
 * Milliseconds until the first token of a first question and of a follow-up, in a tab of a chat.
 * @param {Deployment} deployment
 * @param {string} name
 */
async function inChat({ worker }, name) {
  const url = `${worker?.url}/${name}/1`
  const tab = await open(url, { agent: false })
  const lines = createInterface(tab)[Symbol.asyncIterator]()
  /** @param {RegExp | string} pattern */
  async function until(pattern) {
    for (let line = await lines.next(); !line.done; line = await lines.next())
      if (line.value.search(pattern) >= 0) return performance.now()
    throw new Error(`the tab of ${name} has ended without ${pattern}`)
  }
  async function turn() {
    await sleep(SETTLE_MS)
    const asked = performance.now()
    const [shown] = await Promise.all([until(TOKEN), ask(url)])
    await until('"how":"done"')
    return shown - asked
  }
  const times = { firstMs: await turn(), followUpMs: await turn() }
  tab.destroy()
  return times
}

/**
 * The same for a response to the question itself. The follow-up uses the name again.
 * @param {Deployment} deployment
 * @param {string} name
 */
async function inResponse(deployment, name) {
  async function turn() {
    await sleep(SETTLE_MS)
    const asked = performance.now()
    let shown = NaN
    if (!(await read(deployment, { name, tokens: 1 }, () => (shown = performance.now()))))
      throw new Error(`the answer ${name} is incomplete`)
    return shown - asked
  }
  return { firstMs: await turn(), followUpMs: await turn() }
}

/**
 * The model sends its token at once, so all of this time is added to that of a real model.
 * @param {Deployment} deployment
 */
export async function firstToken(deployment) {
  const measure = deployment.store === "chats" ? inChat : inResponse
  const samples = []
  for (let n = 0; n < SAMPLES; n++) samples.push(await measure(deployment, `first-${names++}`))
  return medians(samples)
}
