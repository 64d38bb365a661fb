"""Checks the files of a data directory against each other, for `klamm log verify`. The broker does not import this."""
