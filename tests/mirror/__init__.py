"""Mirrors and their promotion."""
