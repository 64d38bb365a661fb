"""Checks that what worked in a release still works: runs its user-facing tests and examples on the current code.

Begin with `__main__.py`. `trees.py` takes a release from git, and `examples.py` turns its pages into tests.
`internals.py` says which tests never run, and `fingerprints.py` finds those that a later tree has unchanged.
`exceptions.toml` lists the tests that may fail. `surface/` keeps the list of public names and options, and
`comparison/` finds the changed results that the old tests do not cover.
"""

RELEASES = ("ecc54f78", "9b5eb930", "2579f704", "d0963003", "74bb4128", "c932d5b", "aa29901")
"""The released commits, newest first."""
