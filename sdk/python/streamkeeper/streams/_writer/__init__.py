"""A writer that stores each message once and in order.

`claim` binds the writer to one incarnation of its stream, and starts an epoch of its producer.
`sender` then numbers the appends, and `link` repeats each until the server answers. An append
carries the count of all messages so far as its note, so the next claim learns exactly what is
stored.

All of this runs in the background loop, also for `async with`, so messages travel while the
caller's code blocks. Only `Sender.add` runs in the caller's thread. The loop never calls the
application: `functions` finds another place for that.

A queue needs an owner that waits for it: a `with` block, whose end is in `block`, or a worker. Any
other `append` waits itself. `unconfirmed` handles the messages of calls that have stopped waiting.

The function in `append` needs no writer: `once` sends its message directly through a `link`.
"""
