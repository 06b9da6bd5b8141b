// @ts-check
// Faults that tests inject into the answers of a server.
"use strict"

/** @typedef {import("../index").InjectedFault & { count: number }} Fault */

/** The injected faults by path. */
class Faults {
  /** @type {Map<string, Fault>} */
  #byPath = new Map()

  /**
   * @param {string} path
   * @param {import("../index").InjectedFault} fault
   */
  inject(path, fault) {
    this.#byPath.set(path, { ...fault, count: fault.count ?? 1 })
  }

  clear() {
    this.#byPath.clear()
  }

  /**
   * The fault for a request, which uses it up.
   * @param {string} path
   * @param {string} method
   */
  take(path, method) {
    const fault = this.#byPath.get(path)
    if (!fault || (fault.method && fault.method.toUpperCase() !== method)) return undefined
    if (Math.random() > (fault.probability ?? 1)) return undefined
    fault.count -= 1
    if (fault.count <= 0) this.#byPath.delete(path)
    return fault
  }
}

/**
 * Waits as long as a fault says.
 * @param {Fault} fault
 */
async function delay({ delayMs = 0, jitterMs = 0 }) {
  if (delayMs > 0)
    await new Promise((resolve) => setTimeout(resolve, delayMs + Math.random() * jitterMs))
}

/**
 * Damages the body of an answer as a fault says.
 * @param {Fault} fault
 * @param {Buffer} body
 */
function damage(fault, body) {
  const damaged = Buffer.from(body.subarray(0, fault.truncateBodyBytes ?? body.length))
  // Without its first two bytes no JSON is valid.
  if (fault.corruptBody) damaged.fill("XY", 0, Math.min(2, damaged.length))
  return damaged
}

exports.Faults = Faults
exports.damage = damage
exports.delay = delay
