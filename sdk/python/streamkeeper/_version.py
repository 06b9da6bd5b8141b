"""The version of the package. A test compares it with that of the server."""

__version__ = "0.4.0"
