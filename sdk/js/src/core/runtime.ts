// What the runtime offers, and what it allows the requests of one process to share.

import { host } from "./host.ts"

const userAgent = host.navigator?.userAgent ?? ""

/** Bun, Deno and workerd imitate `process` too, but have their own user agent. */
export const isNode = userAgent.startsWith("Node.js/")

/** Cloudflare Workers forbid I/O on behalf of another request, so answers share nothing there. */
export const canShare = userAgent !== "Cloudflare-Workers"

/** Unlike a timer, a message is never faked, and is not delayed in a hidden page. */
export async function nextMessage(earliest?: unknown) {
  // The open port keeps the program alive.
  const { port1, port2 } = new MessageChannel()
  const received = new Promise((resolve) => port1.addEventListener("message", resolve))
  port1.start()
  await earliest
  port2.postMessage(0)
  await received
  port1.close()
}

const byTimer: (run: () => void) => unknown =
  host.process?.versions?.node && canShare ? (host.setImmediate ?? setTimeout) : setTimeout

/** A test may have faked the timers before this module was loaded. A message costs ten timers. */
let trustsTimers = !isNode

/** Runs a function after the events that are due now, whose tokens can then share its work. */
export function soon(run: () => void) {
  if (trustsTimers) return void byTimer(run)
  let hasRun = false
  byTimer(() => (hasRun = true))
  nextMessage()
    .then(nextMessage)
    .then(() => {
      trustsTimers ||= hasRun
      run()
    })
}
