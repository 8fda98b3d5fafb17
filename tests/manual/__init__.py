"""Runs the guides of the manual as a reader would: `page` reads them, `terminal` types them."""
