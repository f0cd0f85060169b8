"""Appends: alone, in a shared request, or from the queue of a writer."""
