"""The answer layer: stores a streamed response as events, and serves them to readers.

    answers.py, functions.py   the public operations
    keep.py                    one question, from its request to its running answer
    decide.py, claim.py        who owns a name: the pure rules, and their requests
    recorder.py                writes an answer, and ends it exactly once
    resume.py, reader.py       find a client's position, and serve the rest
    events.py, framing.py      the stored format (sdk/FORMAT.md), without I/O
    store/                     the requests, the producer and the reading loop, on the core
    application.py             runs the application's code apart from its request
    asgi/, sync/               adapt ASGI frameworks, and code without an event loop

It imports the core `_client`, and no other layer.
"""
