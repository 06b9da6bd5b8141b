"""Makes the Python package open a live batch at the first append, and again after each failure."""

from streamkeeper._client import live_route

live_route._OFTEN = 1
live_route._URL_PAUSES["broken"] = live_route._CREDENTIAL_PAUSES["ended"] = 0
