"""The formats of messages and events. No I/O."""
