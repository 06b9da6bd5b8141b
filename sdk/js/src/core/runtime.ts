// What the runtime offers, and what it allows the requests of one process to share.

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
    on?(event: "exit", listener: () => void): unknown
  }
  setImmediate?: (run: () => void) => unknown
  Deno?: { createHttpClient?(options: object): { close(): void } }
}

export const host: Host = globalThis

const userAgent = host.navigator?.userAgent ?? ""

/** Bun, Deno and workerd imitate `process` too, but have their own user agent. */
export const isNode = userAgent.startsWith("Node.js/")

/** Cloudflare Workers forbid I/O on behalf of another request, so answers share nothing there. */
export const canShare = userAgent !== "Cloudflare-Workers"

/** Runs a function after the events that are due now, whose tokens can then share its work. */
export const soon: (run: () => void) => unknown =
  host.process?.versions?.node && canShare ? (host.setImmediate ?? setTimeout) : setTimeout
