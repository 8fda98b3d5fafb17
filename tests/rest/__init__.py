"""The REST proxy."""
