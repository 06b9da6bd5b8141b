// Tells the application whether a reader or writer is connected.

import { StreamError, type StreamFailure } from "./error.ts"
import type { Status } from "./types.ts"

const warn = ({ error }: Status) => error && console.warn(`Trying again. ${error.message}`)

/** Takes a failure that is retried, or nothing for a success. */
export type Report = (failure?: StreamFailure) => void

/** Returns a function that reports each change. */
export function statusReporter(onStatus: (status: Status) => unknown = warn): Report {
  let reported: string | undefined
  return (failure) => {
    const message = failure?.message ?? ""
    // A single 401 is routine for a credential that expires.
    if (message === reported || failure?.code === "unauthorized") return
    reported = message
    const error = failure && new StreamError(failure)
    const tell = async () => onStatus(error ? { connected: false, error } : { connected: true })
    tell().catch((thrown) => console.error("`onStatus` has thrown", thrown))
  }
}
