"""Takes `follow` and `follow_many` through the trials of sdk/cases/readers.json, and exits with
their status: `streams_reader.py sync` or `streams_reader.py async`.
"""

import asyncio
import base64
import json
import os
import subprocess
import sys
import threading
import traceback
from pathlib import Path
from urllib.request import urlopen

from streamkeeper.streams import follow, follow_many

TRIALS = Path(__file__).resolve().parents[2] / "js/test/streams/trials.mjs"

trials = subprocess.Popen(["node", TRIALS], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
lock = threading.Lock()


class Job:
    def __init__(self, line):
        self.job = json.loads(line)

    def report(self, **members):
        with lock:
            trials.stdin.write(json.dumps({"id": self.job["id"], **members}).encode() + b"\n")
            trials.stdin.flush()

    def headers(self):
        with urlopen(self.job["tokenUrl"]) as response:
            return {"Authorization": f"Bearer {response.read().decode()}"}

    async def async_headers(self):
        return await asyncio.get_running_loop().run_in_executor(None, self.headers)

    def on_status(self, status):
        self.report(status="connected" if status.connected else status.error.code)

    def follower(self, headers):
        job = self.job
        options = {"offset": job.get("offset"), "idle_timeout": job["idleMs"] / 1000}
        options.update(headers=headers, on_status=self.on_status)
        if job["many"]:
            return follow_many(job["base"], streams=[job["name"]], **options)
        url = f"{job['base']}/{job['name']}?{job.get('query', '')}"
        return follow(url, wait_for_stream=job["waitForStream"], **options)

    def take(self, batch):
        def data_of(kind):
            parts = getattr(batch, "updates", [batch])
            return [getattr(part, kind) for part in parts if part.kind == kind]

        self.report(
            messages=[message for messages in data_of("messages") for message in messages],
            text="".join(data_of("text")),
            base64=base64.b64encode(b"".join(data_of("bytes"))).decode(),
            offset=batch.offset,
        )

    def read(self):
        try:
            for batch in self.follower(self.headers):
                self.take(batch)
            self.report(end="closed")
        except Exception as error:
            self.report(end=getattr(error, "code", "bug"), message=traceback.format_exc())

    async def read_async(self):
        try:
            async for batch in self.follower(self.async_headers):
                self.take(batch)
            self.report(end="closed")
        except Exception as error:
            self.report(end=getattr(error, "code", "bug"), message=traceback.format_exc())


loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
reads = []
for job in map(Job, trials.stdout):
    if sys.argv[1] == "async":
        reads.append(asyncio.run_coroutine_threadsafe(job.read_async(), loop))
    else:
        threading.Thread(target=job.read, daemon=True).start()
os._exit(trials.wait())
