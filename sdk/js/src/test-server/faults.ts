// Faults that tests inject into the answers of a server.

import { randomFraction } from "../core/random.ts"
import type { InjectedFault } from "./types.ts"

export type Fault = InjectedFault & { count: number }

/** The injected faults by path. */
export class Faults {
  #byPath = new Map<string, Fault>()

  inject(path: string, fault: InjectedFault) {
    this.#byPath.set(path, { ...fault, count: fault.count ?? 1 })
  }

  clear() {
    this.#byPath.clear()
  }

  /** The fault for a request, which uses it up. */
  take(path: string, method: string) {
    const fault = this.#byPath.get(path)
    if (!fault || (fault.method && fault.method.toUpperCase() !== method)) return undefined
    if (randomFraction() > (fault.probability ?? 1)) return undefined
    fault.count -= 1
    if (fault.count <= 0) this.#byPath.delete(path)
    return fault
  }
}

/** Waits as long as a fault says. */
export async function delay({ delayMs = 0, jitterMs = 0 }: Fault) {
  if (delayMs > 0)
    await new Promise((resolve) => setTimeout(resolve, delayMs + randomFraction() * jitterMs))
}

/** Damages the body of an answer as a fault says. */
export function damage(fault: Fault, body: Buffer) {
  const damaged = Buffer.from(body.subarray(0, fault.truncateBodyBytes ?? body.length))
  // Without its first two bytes no JSON is valid.
  if (fault.corruptBody) damaged.fill("XY", 0, Math.min(2, damaged.length))
  return damaged
}
