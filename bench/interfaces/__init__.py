"""The parts of `bench/interfaces/run`."""
