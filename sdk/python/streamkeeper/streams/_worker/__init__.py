"""A worker for a pull-wake subscription.

The server gives one lease for all streams of a subscription, and wakes the workers whenever work is
pending and no lease is held. A worker repeats these steps (`run`):

1. It claims the work. In the background, it sends acknowledgements, which also extend the lease
   (`lease`).
2. It passes each batch to the handler, and then queues its acknowledgement (`claim`).
3. It skips a stream that has failed until its pause has ended (`unfinished`).
4. It ends the lease, when no handler is running any more.

No handler starts without a lease, and data is never acknowledged before it was handled or reported
as skipped. All of this is asynchronous; `blocking` passes the batches to a plain function.
"""
