// Keeps the end of a program from hiding messages that were not stored.

import { host } from "../../core/runtime.ts"

/** Describes the messages of one writer whose fate the program does not know. */
type Loss = () => string

const losses: Set<Loss> = new Set()

const PATIENCE_MS = 1000

let isListening = false

/** Whether the report at exit is made, so that each further message needs its own. */
export let isExiting = false

function reportAtExit() {
  isExiting = true
  for (const describe of losses) console.error(describe())
  if (losses.size && host.process) host.process.exitCode ||= 1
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
  const report = () => losses.has(loss) && console.error(loss())
  // In browsers, a timer is a number.
  setTimeout(report, PATIENCE_MS).unref?.()
}
