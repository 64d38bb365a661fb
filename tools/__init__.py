"""Tools for maintaining klamm. They are not part of the wheel."""
