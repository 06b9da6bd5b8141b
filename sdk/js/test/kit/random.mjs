// Seeded choices, and a runner for generated cases.

import assert from "node:assert/strict"
import { createHash } from "node:crypto"

export const SEED = Number(process.env.STREAMKEEPER_SEED ?? 1)
export const IS_LONG = process.env.STREAMKEEPER_LONG === "1"

/**
 * Returns a function that draws whole numbers below its argument. Each name has its own sequence.
 * @param {string} name
 */
export function randomOf(name, seed = SEED) {
  let count = 0
  const random = (/** @type {number} */ below) =>
    createHash("sha256").update(`${seed} ${name} ${count++}`).digest().readUInt32BE() % below
  /** @type {<T>(choices: T[]) => T} */
  const pick = (choices) => choices[random(choices.length)]
  return Object.assign(random, { pick })
}

/**
 * The trials of this run. Variants of one program share a table: with STREAMKEEPER_TRIALS_SHARE=2/3,
 * this is the second of three. The seed deals the trials out. Long runs take all of them.
 * @template Trial
 * @param {Trial[]} trials
 */
export function shareOf(trials) {
  const share = (!IS_LONG && process.env.STREAMKEEPER_TRIALS_SHARE) || "1/1"
  const [place, count] = share.split("/").map(Number)
  return trials.filter((_, index) => (index + SEED) % count === place - 1)
}

/**
 * Runs some cases at a time. Returns a line for each one that has failed.
 * @template {{ name: string }} Case
 * @param {Case[]} cases
 * @param {number} atOnce
 * @param {(next: Case) => Promise<unknown>} run
 */
export async function failuresOf(cases, atOnce, run) {
  const failures = /** @type {string[]} */ ([])
  const queue = cases.values()
  async function work() {
    for (const next of queue)
      await run(next).catch((error) => failures.push(`${next.name}: ${error.message}`))
  }
  await Promise.all(Array.from({ length: atOnce }, work))
  return failures
}

/**
 * Runs generated cases, and fails with the steps of those that break. Each case receives `random`,
 * `pick` for an element of a list, and `steps` for notes.
 * @param {string} title
 * @param {number} count
 * @param {(tools: object) => Promise<unknown>} run
 */
export async function checkCases(title, count, run) {
  const cases = Array.from({ length: count }, (_, number) => ({ name: `${title}${number}` }))
  const failures = await failuresOf(cases, 6, async ({ name }) => {
    const random = randomOf(name)
    const steps = /** @type {string[]} */ ([])
    await run({ name, random, pick: random.pick, steps }).catch((error) => {
      throw new Error(`${steps.join(", ")}\n${error.message}`)
    })
  })
  const summary = `${failures.length} of ${count} cases break (seed ${SEED})`
  assert.equal(failures.length, 0, `${summary}:\n${failures.slice(0, 5).join("\n")}`)
}
