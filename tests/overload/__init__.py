"""More load than the disks can take."""
