"""Serves a module of this folder with uvicorn: serve.py MODULE. `PORT` is the port; by default a
free one.
"""

import importlib
import os
import socket
import sys
import threading
import time
from pathlib import Path

import uvicorn

TESTS = Path(__file__).resolve().parents[1]
sys.path.insert(1, str(TESTS.parent))


def end_with(parent):
    while os.getppid() == parent:
        time.sleep(1)
    os._exit(1)


threading.Thread(target=end_with, args=[os.getppid()], daemon=True).start()
app = importlib.import_module(sys.argv[1]).app
listener = socket.create_server(("127.0.0.1", int(os.environ.get("PORT", "0"))), backlog=2048)
print(f"listening on http://127.0.0.1:{listener.getsockname()[1]}", flush=True)
uvicorn.Server(uvicorn.Config(app, log_level="warning", lifespan="off")).run([listener])
