"""The Python that the tests and the benchmarks share. Run them from the root of the checkout."""
