// Keeps the end of a program from hiding messages that were not stored.

import { host } from "../../core/runtime.ts"

/** The writers with messages whose fate the program does not know, and a description for each. */
const writers: Set<{ describeLoss(): string }> = new Set()

const PATIENCE_MS = 1000

let isListening = false

function reportAtExit() {
  for (const writer of writers) console.error(writer.describeLoss())
  if (writers.size && host.process) host.process.exitCode ||= 1
}

function askBeforeLeaving(event: Event) {
  if (writers.size) event.preventDefault()
}

export function watch(writer: { describeLoss(): string }) {
  writers.add(writer)
  if (isListening) return
  isListening = true
  host.process?.on?.("exit", reportAtExit)
  host.document?.defaultView?.addEventListener("beforeunload", askBeforeLeaving)
}

export const unwatch = (writer: { describeLoss(): string }) => void writers.delete(writer)

/** Logs the failure of a writer, unless the program soon receives it from a call. */
export function reportUnlessSeen(writer: { describeLoss(): string }) {
  const report = () => writers.has(writer) && console.error(writer.describeLoss())
  // In browsers, a timer is a number.
  setTimeout(report, PATIENCE_MS).unref?.()
}
