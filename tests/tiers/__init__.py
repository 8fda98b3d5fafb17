"""The three tiers of `tests/run`: edit, gate and long. They need Python's standard library alone."""
