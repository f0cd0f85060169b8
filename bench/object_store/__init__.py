"""The parts of `bench/object_store/run`."""
