"""The streams of a chat, and its route."""
