"""Performance regressions."""
