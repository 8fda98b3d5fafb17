"""Rolling upgrades from each release, and rollbacks."""
