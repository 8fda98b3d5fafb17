"""The server where people run it: under systemd, under a kubelet, within a memory limit, and on arm64."""
