"""A large and old cluster."""
