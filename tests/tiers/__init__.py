"""The tiers of `tests/run`: edit, gate, long and soak. They need Python's standard library alone."""
