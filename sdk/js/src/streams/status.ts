// Tells the application whether a reader or writer is connected.

import type { StreamError } from "./error.ts"
import type { Status } from "./types.ts"

const warn = ({ error }: Status) => error && console.warn(`Trying again. ${error.message}`)

/** Returns a function that takes a failure, or nothing for a success, and reports each change. */
export function statusReporter(
  onStatus: (status: Status) => unknown = warn,
): (error?: StreamError) => void {
  let reported: string | undefined
  return (error) => {
    const message = error?.message ?? ""
    if (message === reported) return
    reported = message
    const tell = async () => onStatus(error ? { connected: false, error } : { connected: true })
    tell().catch((thrown) => console.error("`onStatus` has thrown", thrown))
  }
}
