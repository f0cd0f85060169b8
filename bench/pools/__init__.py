"""The parts of `bench/pool`."""
