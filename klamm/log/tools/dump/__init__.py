"""Reads the files of a data directory as facts, for `klamm log`. The broker does not import this."""
