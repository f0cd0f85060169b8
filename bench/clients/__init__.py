"""The parts of `bench/interfaces`."""
