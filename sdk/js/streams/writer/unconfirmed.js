// @ts-check
// Keeps the end of a program from hiding messages that were not stored.
"use strict"

/**
 * The writers with messages whose fate the program does not know, and a description for each.
 * @type {Set<{ describeLoss(): string }>}
 */
const writers = new Set()

/**
 * Each platform lacks some of these members.
 * @type {Record<string, any>}
 */
const scope = globalThis

const PATIENCE_MS = 1000

let isListening = false

function reportAtExit() {
  for (const writer of writers) console.error(writer.describeLoss())
  if (writers.size) scope.process.exitCode ||= 1
}

/** @param {Event} event */
function askBeforeLeaving(event) {
  if (writers.size) event.preventDefault()
}

/** @param {{ describeLoss(): string }} writer */
function watch(writer) {
  writers.add(writer)
  if (isListening) return
  isListening = true
  scope.process?.on?.("exit", reportAtExit)
  scope.document?.defaultView?.addEventListener("beforeunload", askBeforeLeaving)
}

/** @param {{ describeLoss(): string }} writer */
const unwatch = (writer) => void writers.delete(writer)

/**
 * Logs the failure of a writer, unless the program soon receives it from a call.
 * @param {{ describeLoss(): string }} writer
 */
function reportUnlessSeen(writer) {
  const report = () => writers.has(writer) && console.error(writer.describeLoss())
  Object(setTimeout(report, PATIENCE_MS)).unref?.()
}

module.exports = { reportUnlessSeen, unwatch, watch }
