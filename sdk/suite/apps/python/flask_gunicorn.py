"""The configuration of gunicorn for Flask."""

import os

import streamkeeper

# Each reader occupies a thread.
worker_class = "gthread"
threads = 100


def worker_exit(server: object, worker: object) -> None:
    streamkeeper.sync_shutdown(float(os.environ["DRAIN_SECONDS"]))
