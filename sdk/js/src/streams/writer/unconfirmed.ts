// Keeps the end of a program from hiding messages that were not stored.

import { host } from "../../core/host.ts"

/** Describes the messages of one writer whose fate the program does not know. */
type Loss = () => { reason: unknown; count: number }

const losses: Set<Loss> = new Set()

const logged: WeakSet<Loss> = new WeakSet()

const PATIENCE_MS = 1000

let isListening = false

/** Whether the report at exit is made, so that each further message needs its own. */
export let isExiting = false

function log(loss: Loss) {
  const { reason, count } = loss()
  const doubt = count ? `Messages that are not confirmed: ${count}` : "The stream may still be open"
  console.error(`${reason}. ${doubt}`)
}

function reportAtExit() {
  isExiting = true
  for (const loss of losses) {
    if (!logged.has(loss)) log(loss)
    if (loss().count && host.process) host.process.exitCode ||= 1
  }
  losses.clear()
}

function askBeforeLeaving(event: Event) {
  if (losses.size) event.preventDefault()
}

/** Must precede the first message, which an exit handler may append. */
export function listenForExit() {
  if (isListening) return
  isListening = true
  host.process?.on?.("exit", reportAtExit)
  host.document?.defaultView?.addEventListener("beforeunload", askBeforeLeaving)
}

export function watch(loss: Loss) {
  losses.add(loss)
  // This is a later exit handler, and nothing runs after those.
  if (isExiting) reportAtExit()
}

export const unwatch = (loss: Loss) => void losses.delete(loss)

/** Logs the failure of a writer, unless the program soon receives it from a call. */
export function reportUnlessSeen(loss: Loss) {
  const report = () => {
    if (!losses.has(loss)) return
    logged.add(loss)
    log(loss)
  }
  // In browsers, a timer is a number.
  setTimeout(report, PATIENCE_MS).unref?.()
}
