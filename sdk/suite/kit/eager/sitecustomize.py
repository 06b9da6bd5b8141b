"""Makes the Python package open a live batch after the first append, and after each failure."""

from streamkeeper._client import live_route

live_route._OFTEN = 1
live_route._PAUSE_SECONDS = 0
