"""The parts of `bench/state`."""
