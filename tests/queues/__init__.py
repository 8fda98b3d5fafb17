"""Share groups and streams groups."""
