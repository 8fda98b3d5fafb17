"""The load generator, `chronik-bench`."""
