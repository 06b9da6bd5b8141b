// The asynchronous context of the application, in which it may keep its user or its trace.
//
// An `await` preserves the context, but a direct call does not. So wherever one caller's work can
// call that of another, as a shared request or an abort does, the callee is bound to its own context.

import type { AsyncLocalStorage } from "node:async_hooks"
import { host } from "./host.ts"
import { canShare } from "./runtime.ts"

/** Browsers have none. In the edge runtime of Next.js it is global, and `process` is a stub. */
export const Storage = (
  host.process?.versions?.node ? host.process.getBuiltinModule?.("node:async_hooks") : host
)?.AsyncLocalStorage as typeof AsyncLocalStorage | undefined

/**
 * Makes a function always run in the current context. Cloudflare Workers share no work, and would
 * refuse its call in a later request.
 */
export const bound = <Run extends (...given: any[]) => unknown>(run: Run): Run =>
  Storage && canShare ? Storage.bind(run) : run

/** Runs a function in the context that was captured. */
export type InContext = <Result>(run: () => Result) => Result

export const captureContext = (): InContext => bound((run) => run())
