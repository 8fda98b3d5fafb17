"""Teams, and the limits that keep one user from stopping the others."""
