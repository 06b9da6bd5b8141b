"""Shared by the tests of `open_writer`."""

import os
import subprocess
import sys

import httpx
import pytest

from kit import HERE
from streamkeeper.streams import StreamError

ENVIRONMENT = {**os.environ, "PYTHONPATH": str(HERE.parent)}


def stored(url):
    # Loading the certificates would take longer than the request.
    response = httpx.get(f"{url}?page-size=all", verify=False)
    return response.json(), "stream-closed" in response.headers


def is_append(request):
    return request.method == "POST" and bool(request.body)


def run(code, *arguments, **options):
    return run_python("-c", code, *arguments, **options)


def run_python(*arguments, **options):
    command = [sys.executable, *map(str, arguments)]
    options = {"env": ENVIRONMENT, **options}
    return subprocess.run(command, capture_output=True, text=True, timeout=120, **options)


def code_of(call, *arguments, **options):
    with pytest.raises(StreamError) as raised:
        call(*arguments, **options)
    return raised.value.code
