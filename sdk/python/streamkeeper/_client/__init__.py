"""Requests to the server. This folder knows streams, but no answers."""
