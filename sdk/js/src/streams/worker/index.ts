// A worker for a pull-wake subscription.
//
// The server gives one lease for all streams of a subscription, and wakes the workers whenever work
// is pending and no lease is held. A worker repeats these steps (`run.ts`):
//
// 1. It claims the work. In the background, it sends acknowledgements, which also extend the lease
//    (`lease.ts`).
// 2. It passes each batch to the handler, and then queues its acknowledgement (`claim.ts`).
// 3. It skips a stream that has failed until its pause has ended (`unfinished.ts`).
// 4. It ends the lease, when no handler is running any more.
//
// No handler starts without a lease, and data is never acknowledged before it was handled or
// reported as skipped.

import { statusReporter, type Report } from "../status.ts"
import { Run } from "./run.ts"
import { Subscription } from "./subscription.ts"
import type { WorkEvent, WorkHandler, WorkOptions } from "./types.ts"

export interface Settings {
  handler: WorkHandler<any>
  create: WorkOptions["create"]
  concurrency: number
  name: string
  retryPause: number
  signal: AbortSignal
  onEvent: (event: WorkEvent) => void
  report: Report
}

function warnOfEvent(event: WorkEvent) {
  const { stream } = event
  if (event.type === "failed")
    console.warn("%s has failed. Trying again in %d ms.", stream, event.pause, event.error)
  else
    console.warn(`${stream}: skipped the removed data from ${event.startOffset} to ${event.offset}`)
}

/**
 * Passes the new data of a subscription's streams to `handler`, at least once. `url` has the form
 * `http://localhost:4437/v1/stream/__ds/subscriptions/ID`.
 *
 * The batches of a stream arrive in order, one at a time. A batch is acknowledged after the handler
 * has returned. If the handler throws, the worker continues with other streams, and later reads
 * again from the same `startOffset`, so the repeated batch may contain newer data as well.
 *
 * One worker of a subscription works at a time, and the others wait. It extends its lease while the
 * handler runs, so the handler must not block the event loop for a third of the lease.
 *
 * The promise resolves once `signal` has stopped the worker. It rejects with a `StreamError` if the
 * server refuses the worker, for example with `not_found` if the subscription does not exist. All
 * other failures are retried without a limit.
 *
 * @throws TypeError at once, if an argument is invalid.
 */
export function work<Message = unknown>(
  url: string | URL,
  handler: WorkHandler<Message>,
  options: WorkOptions = {},
): Promise<void> {
  const {
    create,
    concurrency = 1,
    name = "worker",
    retryPause = 1000,
    onEvent = warnOfEvent,
  } = options
  if (typeof handler !== "function") throw new TypeError("`handler` must be a function")
  if (!Number.isInteger(concurrency) || concurrency < 1)
    throw new TypeError("`concurrency` must be a whole number above 0")
  if (!(retryPause > 0)) throw new TypeError("`retryPause` must be milliseconds above 0")
  if (create && !(create.wakeStream && (create.pattern || create.streams?.length)))
    throw new TypeError("`create` needs a `wakeStream`, and a `pattern` or `streams`")
  if (create?.wakeStream.startsWith("/"))
    throw new TypeError("`wakeStream` is the name of a stream, and must not begin with a slash")
  const notify: Settings["onEvent"] = (event) => {
    const tell = async () => onEvent(event)
    tell().catch((thrown) => console.error("`onEvent` has thrown", thrown))
  }
  const settings = {
    handler,
    create,
    concurrency,
    name,
    retryPause,
    signal: options.signal ?? new AbortController().signal,
    onEvent: notify,
    report: statusReporter(options.onStatus),
  }
  return new Run(new Subscription(url, options), settings).untilStopped()
}
