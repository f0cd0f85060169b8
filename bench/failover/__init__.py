"""The parts of `bench/failover/run`."""
