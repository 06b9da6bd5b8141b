"""The core: all that the other layers need to talk to a stream server. It imports none of them.

    credentials.py     the URL and the headers, which may be functions
    exchange.py        one request with its redirects, on `connections` and `sockets`
    responses.py       the rule that tells the server's responses from those of a proxy
    request.py         one attempt at a request whose response is read whole
    failure.py         the one type of failure, and what a status means
    retry.py           the one rule for repeating a request, and its loop
    producer.py        numbered appends to one stream, which `batcher` combines with others
    batch_rules.py     when a batch leaves, and what follows its failure
    live.py            one lasting request for frequent batches, on `duplex`; see `live_route`
    loop.py            the event loop of synchronous calls
    threads.py         threads for the application's functions, and through `logs` for its handlers
    exit.py            the orderly end of the program

A `Failure` never reaches the application. Each layer turns it into its own public error, and adds
the advice that fits its functions.
"""
