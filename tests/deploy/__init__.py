"""The archive, the wheel, the Debian package and the image."""
