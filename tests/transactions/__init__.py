"""Transactions and exactly-once processing."""
