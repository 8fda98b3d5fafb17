"""Staging: a bucket carries the records between racks, and clients stay in theirs."""
