// Gives apps/minimal the model and the times of the tests: node --import hooks.mjs server.js

import { register } from "node:module"
import { isMainThread } from "node:worker_threads"

const REPLACED = { "./model.js": "model.mjs", "streamkeeper/answers": "timed.mjs" }

export function resolve(specifier, context, next) {
  const file = context.parentURL?.endsWith("/minimal/chat.js") && REPLACED[specifier]
  return next(file ? new URL(file, import.meta.url).href : specifier, context)
}

if (isMainThread) register(import.meta.url)
