"""A job that writes its log and its progress: python job.py ID [STEPS]"""

import os
import sys
import time
from urllib.parse import quote

from streamkeeper.streams import open_writer

BASE = os.environ.get("STREAM_URL", "http://localhost:4437/v1/stream")
WEEK = 7 * 24 * 3600


def run(job: str, steps: int) -> None:
    job = quote(job, safe="")
    # With `replay`, a second run skips the messages that the first one has stored. It also compares
    # them, which is impossible for the progress, because that contains times.
    with (
        open_writer(
            f"{BASE}/jobs/progress/{job}", name="job", replay="unchecked", ttl=WEEK
        ) as progress,
        open_writer(f"{BASE}/jobs/log/{job}", name="job", replay=True, ttl=WEEK) as log,
    ):
        for n in range(1, steps + 1):
            time.sleep(0.02)
            log.append({"n": n, "text": f"compiled module {n}"})
            if n % 10 == 0 or n == steps:
                progress.append({"done": n, "of": steps, "time": time.time()})


run(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 500)
