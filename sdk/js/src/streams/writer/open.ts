// Checks the options of a writer, and opens it.

import { streamErrorOf } from "../error.ts"
import type { Renewable } from "../types.ts"
import { claim, type Fence } from "./claim.ts"
import { formatOf } from "./format.ts"
import { Link } from "./link.ts"
import type { Writer, WriterOptions } from "./types.ts"
import { onAbort, reasonOf } from "./waiters.ts"
import { OpenWriter } from "./writer.ts"

/** Text that a header carries unchanged. */
const HEADER_VALUE = /^[!-~]([ -~]*[!-~])?$/

/** The refusals of a stream that is down on its own. Retries would occupy a worker's handler. */
const SUSPENDED = ["quarantined", "restarting"]

export const isHeaderValue = (value: unknown) =>
  typeof value === "string" && HEADER_VALUE.test(value)

/** Refuses the mistakes that no retry can correct. */
export function settingsOf({ name, replay, contentType = "application/json", ttl }: WriterOptions) {
  if (name !== undefined && !isHeaderValue(name))
    throw new TypeError("`name` must be printable ASCII, without spaces at its ends")
  if (replay && replay !== true && replay !== "unchecked")
    throw new TypeError('`replay` must be true, false or "unchecked"')
  if (replay && !name) throw new TypeError("`replay` needs a `name`, whose appends are counted")
  if (!isHeaderValue(contentType))
    throw new TypeError('`contentType` must be a type such as "text/plain"')
  if (ttl !== undefined && !(Number.isInteger(ttl) && ttl > 0))
    throw new TypeError("`ttl` must be a whole number of seconds above 0")
  return { name, replay, contentType, ttl }
}

/** Opens the writer of an application, or with a fence that of a worker's handler. */
export async function open<Message = unknown>(
  url: Renewable<string | URL>,
  options: WriterOptions,
  fence?: Fence,
): Promise<Writer<Message>> {
  const { signal, replay } = options
  const settings = settingsOf(options)
  const format = formatOf(settings.contentType)
  const link = new Link(url, options, fence && SUSPENDED)
  return abortable(link, signal, async () => {
    const claimed = await claim(link, { ...settings, fence })
    if (signal?.aborted) throw reasonOf(signal)
    return new OpenWriter(link, claimed, { format, replay, signal })
  })
}

/** Runs requests until the signal ends them. Throws the errors that the application knows. */
export async function abortable<Result>(
  link: Link,
  signal: AbortSignal | undefined,
  run: () => Promise<Result>,
): Promise<Result> {
  const forgetSignal = signal && onAbort(signal, () => link.abort(reasonOf(signal)))
  try {
    if (signal?.aborted) throw reasonOf(signal)
    return await run()
  } catch (error) {
    link.abort()
    throw streamErrorOf(error)
  } finally {
    forgetSignal?.()
  }
}
