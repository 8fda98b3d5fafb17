"""Three nodes under faults of every kind; `__main__` says how to run it."""
