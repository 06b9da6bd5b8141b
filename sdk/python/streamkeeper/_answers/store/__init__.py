"""The streams in which answers and chats are stored, on top of the core.

stream.py     requests that wait for a restart, and turn a failure into an `AnswerError`
producer.py   paces the appends of an answer; `watch` notices a stop while it is silent
follow.py     the reading loop, which takes the appends of a local writer from its `feed`
"""
