// Carries requests by `fetch`: that of the runtime, or the application's own.

import type { Body, Message, Transfer } from "./carrier.ts"
import { bound } from "./context.ts"
import type { Fetch } from "./credentials.ts"
import { isNext } from "./foreign.ts"
import { host } from "./host.ts"
import { canShare } from "./runtime.ts"

/** The connections of Deno after a silence. Browsers replace theirs themselves. */
let denoClient: { close(): void } | undefined

export function byFetch(url: string, message: Message, own?: Fetch): Transfer {
  const aborter = new AbortController()
  const client = own ? undefined : denoClient
  const init = {
    ...message,
    signal: aborter.signal,
    // A cache may hold the pages of an earlier stream with this name. Older Workers throw for the
    // option, but Next.js needs it to see that a page is dynamic.
    ...((canShare || isNext()) && { cache: "no-store" }),
    ...(client && { client }),
  } as RequestInit
  const head = Promise.resolve((own ?? fetch)(url, init)).then((response) => {
    const { status, headers, type } = response
    return { status, headers, type, body: response.body?.getReader() ?? asOnePiece(response) }
  })
  function avoidConnections() {
    if (own || client !== denoClient) return
    client?.close()
    denoClient = host.Deno?.createHttpClient?.({})
  }
  return { head, abort: bound(() => aborter.abort()), avoidConnections }
}

/** The `fetch` of React Native has no `body`, and resolves only when all of it has arrived. */
function asOnePiece(response: Response): Body {
  let isRead = false
  async function read() {
    if (isRead) return {}
    isRead = true
    return { value: new Uint8Array(await response.arrayBuffer()) }
  }
  return { read }
}
