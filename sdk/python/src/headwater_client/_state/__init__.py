"""State that is folded from a snapshot and the later events."""
