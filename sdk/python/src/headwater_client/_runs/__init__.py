"""The runs of agents: answers of any JSON events, one at a time in each thread."""
