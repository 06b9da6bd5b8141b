// A worker for a pull-wake subscription.
//
// The server gives each stream's next batch to one worker, as a *hold*, and counts its failures
// (docs/reference/holds.md).
//
// * `run.ts` sends one request after another. Each carries results, extends the lease of all holds,
//   and receives new ones. A request that waits for work is replaced when there is news.
// * `holds.ts` knows which holds wait, run or have a result, and how many to ask for.
// * `steps.ts` runs a step in each free slot, and aborts those whose hold or lease (`lease.ts`) is lost.
// * `step.ts` reads one page and calls the handler. `outputs.ts` has its fenced writers, and
//   `../writer/appends.ts` knows what it has appended with other writers.
//
// No handler starts without a valid hold. A hold is returned only after its handler has ended, or has
// outlived its `timeout` by a lease.
// Data is acknowledged only after its handler has finished without an abort and its output is
// durable, or after it was reported as skipped.

import { Run } from "./run.ts"
import { settingsOf } from "./settings.ts"
import { Subscription } from "./subscription.ts"
import type { WorkHandler, WorkOptions } from "./types.ts"

/**
 * Passes the new data of a subscription's streams to `handler`, at least once. `url` has the form
 * `http://localhost:4437/v1/stream/__ds/subscriptions/ID`.
 *
 * Any number of workers share a subscription. The batches of a stream arrive in order, one at a time,
 * and each may go to another worker. A batch is acknowledged after the handler has returned. If the
 * handler throws, only that stream pauses. It is then read again from the same `startOffset`, so
 * without `single`, the repeated batch may contain newer data as well. To receive a batch
 * again later without a failure, throw {@link retryAfter}.
 *
 * If a handler appends with an ordinary writer, its batch waits until those messages are stored, and
 * fails if that writer fails first. The worker recognizes such appends by their `AsyncLocalStorage`
 * context. So flush the writer yourself if it is called in another context, as by a thread or a shared
 * queue, or in a browser. Handlers, the listeners of their `signal` and the functions in `options` run
 * in the context of this call.
 *
 * The worker extends its lease while handlers run, so all handlers together must not block the event
 * loop for a third of the lease.
 *
 * The promise resolves once `signal` or `untilIdle` has stopped the worker. It rejects with a
 * `StreamError` if the server refuses the worker, for example with `not_found` if the subscription does
 * not exist, or is deleted later. It also rejects after a wrong use of an `OutputWriter`, and
 * with `untilIdle`, with the error of the first failed batch. All other failures are retried without a
 * limit.
 *
 * A handler that outlives its abort by a lease is logged with `console.warn`. If such handlers fill all
 * slots, or are all that a stopped worker waits for, the promise rejects with an `Error`. Let that end
 * the process.
 *
 * @throws TypeError at once, if an argument is invalid.
 */
export function work<Message = unknown>(
  url: string | URL,
  handler: WorkHandler<Message>,
  options: WorkOptions = {},
): Promise<void> {
  const settings = settingsOf(url, handler, options)
  return new Run(new Subscription(url, options), settings).untilStopped()
}
