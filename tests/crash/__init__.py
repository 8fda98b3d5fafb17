"""One node under kills, power cuts and failing disks."""
