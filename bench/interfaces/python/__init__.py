"""The workers in Python. Each imports only the library of its side, since its start is timed."""
