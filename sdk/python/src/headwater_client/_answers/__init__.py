"""The answer of a language model as a stream: its writer, and what ends it."""
