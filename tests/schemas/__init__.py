"""The schema registry and schema validation."""
