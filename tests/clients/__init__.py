"""The client suites: the same checks in the language of each client."""
