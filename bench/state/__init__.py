"""The parts of `bench/state/run`."""
