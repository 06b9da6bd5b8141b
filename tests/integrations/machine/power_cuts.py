"""Cuts the guest's power while clients write, and checks all acknowledged changes after each boot.

Each cut happens during a flush, and loses a random half of the blocks that the disk has cached.
Every second cut interrupts a compaction. At the end, a control shows that the check can fail: a
disk that ignores flushes must lose appends.

STREAMKEEPER_POWER_CUTS sets the number of cuts. The guest boots without systemd, to save time.
"""

import json
import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from random import Random

from disk import VolatileDisk
from guest import PATIENCE, Guest, create_disk

CUTS = int(os.environ.get("STREAMKEEPER_POWER_CUTS", "20"))
APPENDS_PER_CUT = 500
WRITERS = 16
# The beginning of a compacted segment. The server syncs that file, and then its directory. ext4
# needs two flushes for each of these syncs.
COMPACTED = b"SKFILED"
FLUSHES_OF_COMPACTION = 4


def message(number: int) -> list:
    """The content of a stream's nth message. Some span several blocks."""
    length = 9000 if number % 50 == 49 else number * 7919 % 500
    return [number, str(number % 10) * length]


class Client:
    def __init__(self, port: int):
        self.connection = HTTPConnection("127.0.0.1", port, timeout=PATIENCE)

    def close(self) -> None:
        self.connection.close()

    def ask(self, method: str, path: str, messages=None, headers=None):
        body = None if messages is None else json.dumps(messages).encode()
        headers = {"Content-Type": "application/json", **(headers or {})}
        self.connection.request(method, f"/v1/stream/{path}", body, headers)
        response = self.connection.getresponse()
        return response, response.read()

    def read_all(self, stream: str) -> list:
        messages = []
        offset = "-1"
        while True:
            response, body = self.ask("GET", f"{stream}?offset={offset}")
            assert response.status == 200, (stream, response.status, body)
            messages += json.loads(body)
            if response.headers["Stream-Up-To-Date"]:
                return messages
            offset = response.headers["Stream-Next-Offset"]


class Ledger:
    """Changes streams, and remembers what the server has acknowledged."""

    def __init__(self):
        self.appends = {f"writer/{number}": 0 for number in range(WRITERS)}
        # The status that a HEAD request must have, for streams that were created or deleted.
        self.statuses: dict[str, int] = {}
        self.creations = 0

    def total(self) -> int:
        return sum(self.appends.values())

    def append(self, client: Client, stream: str) -> None:
        # After a cut, this repeats the append that had no response.
        number = self.appends[stream]
        producer = {"Producer-Id": "p", "Producer-Epoch": "0", "Producer-Seq": str(number)}
        response, body = client.ask("POST", stream, [message(number)], producer)
        assert response.status in (200, 204), (stream, response.status, body)
        self.appends[stream] += 1

    def create_or_delete(self, client: Client) -> None:
        self.creations += 1
        stream = f"short/{self.creations}"
        assert client.ask("PUT", stream, [message(1)])[0].status == 201
        if self.creations % 2:
            self.statuses[stream] = 200
        else:
            assert client.ask("DELETE", stream)[0].status == 204
            self.statuses[stream] = 404

    def losses(self, client: Client) -> list[str]:
        found = []
        for stream, count in self.appends.items():
            stored = client.read_all(stream)
            assert stored == [message(number) for number in range(len(stored))], stream
            # One append may have been stored without a response.
            assert len(stored) <= count + 1, stream
            if len(stored) < count:
                found.append(f"{stream} has {len(stored)} of {count} messages")
        for stream, status in self.statuses.items():
            if client.ask("HEAD", stream)[0].status != status:
                found.append(f"{stream} does not return {status}")
        return found


def repeat_until_cut(port: int, step, *arguments) -> None:
    with closing(Client(port)) as client, suppress(OSError, HTTPException):
        while True:
            step(client, *arguments)


def write_until_cut(guest: Guest, port: int, disk: VolatileDisk, ledger: Ledger, stall) -> None:
    """Writes, calls `stall` after enough appends, and cuts the power once the disk has stalled."""
    enough = ledger.total() + APPENDS_PER_CUT
    deadline = time.monotonic() + PATIENCE
    with ThreadPoolExecutor(WRITERS + 1) as pool:
        writers = [pool.submit(repeat_until_cut, port, ledger.append, it) for it in ledger.appends]
        writers.append(pool.submit(repeat_until_cut, port, ledger.create_or_delete))

        def wait_until(condition) -> None:
            while not condition():
                for writer in writers:
                    assert not writer.done(), f"a writer has ended early: {writer.exception()!r}"
                assert time.monotonic() < deadline, "the writers make no progress"
                time.sleep(0.05)

        try:
            wait_until(lambda: ledger.total() >= enough)
            stall()
            wait_until(disk.has_stalled.is_set)
            # A server that does not wait for the flush now has time to acknowledge more.
            time.sleep(1)
        finally:
            guest.cut_power()
    for writer in writers:
        writer.result()


def boot(work: Path, disk: VolatileDisk) -> tuple[Guest, int]:
    """Returns the guest, and the loopback port that leads to its server."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    network = f"user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:{port}-:4437"
    disks = [work / "files.img", disk.address]
    return Guest(work, disks, "init=/usr/local/sbin/bare-init", ["-nic", network]), port


def run(work: Path) -> None:
    random = Random(os.environ.get("STREAMKEEPER_SEED", "1"))
    image = create_disk(work / "data.img")
    ledger = Ledger()
    control = CUTS + 1
    for number in range(1, control + 2):
        disk = VolatileDisk(image)
        guest, port = boot(work, disk)
        with guest, closing(Client(port)) as client:
            guest.wait_for_console("listening on")
            assert "damage=0" in guest.console_text()
            if number == 1:
                for stream in ledger.appends:
                    assert client.ask("PUT", stream)[0].status == 201
            losses = ledger.losses(client)
            if number > control:
                assert losses, "a disk that ignores flushes has lost nothing"
                print(f"The control has {len(losses)} losses, as it must. The first: {losses[0]}")
                return
            assert not losses, losses
            if number == control:
                print(f"{CUTS} cuts lost none of {ledger.total()} acknowledged appends", end=" ")
                print(f"and {len(ledger.statuses)} creations or deletions.")
                disk.ignores_flushes = True
            if number % 2 == 0:
                stall = partial(disk.stall, random.randrange(FLUSHES_OF_COMPACTION), COMPACTED)
            else:
                stall = partial(disk.stall, random.randrange(20))
            write_until_cut(guest, port, disk, ledger, stall)
        print(f"Cut {number} after {ledger.total()} appends: {disk.lose_power(random)}", flush=True)
