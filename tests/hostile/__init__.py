"""Bad frames and misbehaving connections."""
