// The time from a question to its first token, with a distant store and an otherwise idle worker.

import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { ask, open, read } from "./client.js"
import { medians } from "./report.js"
import { THINK_MS, TOKEN, now } from "./tokens.js"

/** @import { Deployment } from "./deployment.js" */

const SAMPLES = 5

/** Time for the requests that follow the end of an answer, or the opening of a tab. */
const SETTLE_MS = 400

let names = 0

/**
 * The milliseconds since a question, without the model's own.
 * @param {number} asked
 */
const addedSince = (asked) => (now() - asked) / 1000 - THINK_MS

/**
 * Whether a line has a token of the answer to a question. A follow-up repeats the previous answer.
 * @param {string} line
 * @param {number} asked
 */
const hasNewToken = (line, asked) =>
  [...line.matchAll(TOKEN)].some(([, , due]) => Number(due) > asked)

/**
 * Milliseconds until the first token of a first question and of a follow-up, in a tab of a chat.
 * @param {Deployment} deployment
 * @param {string} name
 */
async function inChat({ worker }, name) {
  const url = `${worker?.url}/${name}/1`
  const tab = await open(url, { agent: false })
  const lines = createInterface(tab)[Symbol.asyncIterator]()
  /** @param {(line: string) => boolean} isWanted */
  async function until(isWanted) {
    for (let line = await lines.next(); !line.done; line = await lines.next())
      if (isWanted(line.value)) return
    throw new Error(`the tab of ${name} has ended before its answer`)
  }
  async function turn() {
    await sleep(SETTLE_MS)
    const asked = now()
    const shown = until((line) => hasNewToken(line, asked)).then(() => addedSince(asked))
    const [added] = await Promise.all([shown, ask(url)])
    await until((line) => line.includes('"how":"done"'))
    return added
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
    const asked = now()
    let added = NaN
    if (!(await read(deployment, { name, tokens: 1 }, () => (added = addedSince(asked)))))
      throw new Error(`the answer ${name} is incomplete`)
    return added
  }
  return { firstMs: await turn(), followUpMs: await turn() }
}

/** @param {Deployment} deployment */
export async function firstToken(deployment) {
  const measure = deployment.store === "chats" ? inChat : inResponse
  const samples = []
  for (let n = 0; n < SAMPLES; n++) samples.push(await measure(deployment, `first-${names++}`))
  return medians(samples)
}
