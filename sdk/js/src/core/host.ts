// The global object. It is apart from `runtime.ts`, so that a bundler can omit the checks there.

/** The globals that only some runtimes have. */
interface Host extends Partial<EventTarget> {
  document?: EventTarget & {
    baseURI: string
    visibilityState: string
    defaultView: EventTarget | null
  }
  location?: { href: string }
  navigator?: { userAgent?: string }
  process?: {
    env?: Record<string, string | undefined>
    versions?: { node?: string }
    exitCode?: number | string | null
    getBuiltinModule?(name: "node:async_hooks"): Pick<Host, "AsyncLocalStorage"> | undefined
    on?(event: "exit", listener: () => void): unknown
  }
  AsyncLocalStorage?: unknown
  setImmediate?: (run: () => void) => unknown
  Deno?: { createHttpClient?(options: object): { close(): void } }
}

export const host: Host = globalThis
