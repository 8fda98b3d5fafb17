"""Frameworks that are built on Kafka's clients, against three nodes."""
