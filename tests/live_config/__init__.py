"""Configuration that changes while brokers run."""
