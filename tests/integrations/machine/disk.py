"""A disk with a volatile write cache, which QEMU uses through the NBD protocol."""

import os
import socket
import struct
import threading
from contextlib import suppress
from pathlib import Path
from random import Random

BLOCK = 4096

# See doc/proto.md of the NetworkBlockDevice project, "Oldstyle negotiation" and "Transmission".
GREETING = struct.Struct(">8sQQI124x")
REQUEST = struct.Struct(">IHHQQI")
REPLY = struct.Struct(">IIQ")
OLDSTYLE_MAGIC = 0x00420281861253
REPLY_MAGIC = 0x67446698
SUPPORTS_FLUSH = 0b101
READ = 0
WRITE = 1
FLUSH = 3


class VolatileDisk:
    """Serves an image for one boot. Written blocks reach the image only with a flush."""

    def __init__(self, image: Path):
        self.image = image.open("r+b", buffering=0)
        self.cache: dict[int, bytearray] = {}
        self.ignores_flushes = False
        self.has_stalled = threading.Event()
        self._flushes_left = None
        self._awaited = b""
        path = image.with_suffix(".socket")
        path.unlink(missing_ok=True)
        self.address = f"nbd:unix:{path}"
        self._listener = socket.create_server(str(path), family=socket.AF_UNIX)
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def stall(self, flushes: int, after_writing: bytes = b"") -> None:
        """Completes `flushes` more flushes. From the next flush on, the disk answers no request.

        The count begins once a block that starts with `after_writing` is written.
        """
        self._awaited = after_writing
        self._flushes_left = flushes

    def lose_power(self, random: Random) -> str:
        """Keeps a random half of the cached blocks. Call it after the guest has ended."""
        self._thread.join()
        kept = [] if self.ignores_flushes else [it for it in self.cache if random.random() < 0.5]
        self._store(kept)
        self.image.close()
        return f"{len(self.cache) - len(kept)} of {len(self.cache)} cached blocks lost"

    def _serve(self) -> None:
        with self._listener:
            qemu, _ = self._listener.accept()
        with qemu, qemu.makefile("rb") as requests, suppress(ConnectionError):
            size = os.fstat(self.image.fileno()).st_size
            qemu.sendall(GREETING.pack(b"NBDMAGIC", OLDSTYLE_MAGIC, size, SUPPORTS_FLUSH))
            while len(request := requests.read(REQUEST.size)) == REQUEST.size:
                _, _, kind, handle, offset, length = REQUEST.unpack(request)
                written = requests.read(length) if kind == WRITE else b""
                if kind == FLUSH:
                    self._flush()
                if self.has_stalled.is_set():
                    continue
                if kind == WRITE:
                    self._write(offset, written)
                data = self._read(offset, length) if kind == READ else b""
                qemu.sendall(REPLY.pack(REPLY_MAGIC, 0, handle) + data)

    def _block(self, number: int) -> bytearray:
        cached = self.cache.get(number)
        return cached or bytearray(os.pread(self.image.fileno(), BLOCK, number * BLOCK))

    def _read(self, offset: int, length: int) -> bytes:
        numbers = range(offset // BLOCK, (offset + length - 1) // BLOCK + 1)
        return b"".join(map(self._block, numbers))[offset % BLOCK :][:length]

    def _write(self, offset: int, data: bytes) -> None:
        while data:
            number, start = divmod(offset, BLOCK)
            part = data[: BLOCK - start]
            block = self.cache[number] = self._block(number)
            block[start : start + len(part)] = part
            if self._awaited and block.startswith(self._awaited):
                self._awaited = b""
            offset += len(part)
            data = data[len(part) :]

    def _flush(self) -> None:
        if self._flushes_left is not None and not self._awaited:
            if self._flushes_left == 0:
                self.has_stalled.set()
                return
            self._flushes_left -= 1
        if not self.ignores_flushes:
            self._store(list(self.cache))
            self.cache.clear()

    def _store(self, numbers: list[int]) -> None:
        for number in numbers:
            os.pwrite(self.image.fileno(), self.cache[number], number * BLOCK)
