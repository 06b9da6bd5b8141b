"""A worker for a pull-wake subscription. docs/reference/holds.md describes its requests.

The server gives the next batch of each stream to one worker, as a *hold*, and remembers failures.
One request at a time returns results, asks for further holds, and extends the lease:

1. `run` sends these requests. `holds` decides what they contain, and what a response means.
2. Each granted hold becomes a `step`, which waits in a queue for a free slot.
3. `awaiting` performs steps in tasks, and `blocking` in threads. A step reads its batch, unless the
   grant contains it, calls the handler, and waits for what the handler has appended.

No handler starts without a hold. Only a step that has finished before any abort is acknowledged,
and a hold is returned only when its handler has ended, or has outlived its time limit by a lease.
"""
