"""A mock of a language model. Like a real one, it varies its text, and cannot continue one."""

import random
import time
from collections.abc import Iterator

OPENINGS = ["Good question.", "Let me think.", "Here is what I know."]
TEXT = (
    "A script writes this answer word by word, so you have time to kill its worker or the server. "
    "The question remains pending until the whole answer is stored."
)


def generate(question: str) -> Iterator[str]:
    """It must raise an error if the answer is incomplete. Otherwise that answer counts as done."""
    if question == "Please fail":
        raise ValueError("the model refuses this question")
    for word in f"{random.choice(OPENINGS)} {TEXT}".split():
        time.sleep(0.2)
        yield f"{word} "
