"""What all suites stand on: nodes, frames, producers and readers. It imports no suite."""
