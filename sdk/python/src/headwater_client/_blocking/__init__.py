"""The blocking client. It runs the asynchronous one on an event loop in a background thread."""
