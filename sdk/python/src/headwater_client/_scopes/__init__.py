"""Scope streams, which give a user access to further streams."""
