"""Reads: pages, bootstraps, shared connections and change feeds."""
