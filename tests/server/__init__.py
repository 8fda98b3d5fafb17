"""One node: codecs, admin requests, listeners, memory, start and stop."""
