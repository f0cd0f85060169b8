"""The parts of `bench/pool/run`."""
