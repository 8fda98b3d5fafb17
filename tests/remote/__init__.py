"""Tiered storage."""
