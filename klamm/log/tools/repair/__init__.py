"""Repairs the files of a data directory, for `klamm log repair`. The broker does not import this."""
