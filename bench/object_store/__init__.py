"""The parts of `bench/object-store`."""
