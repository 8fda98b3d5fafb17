"""Several nodes: replication, elections and membership."""
