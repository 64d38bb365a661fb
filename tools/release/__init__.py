"""Builds klamm's release artifacts, and tests them as users install them, on every supported Python and platform.

Begin with `wheels.py` and `archives.py`. `pins.py` fixes the versions that go into them, `trial.py` runs the artifacts
of a release, `central.py` signs the jars, and `publish/` uploads everything. `pythons.py` gets the interpreters,
`installed_broker.py` runs an installed broker, and `__main__.py` prints the platform table of
README.md.

`tools/install.py` imports `archives.py` on a user's machine. That module, and all that it imports, may only use the
standard library, and must work on Linux, macOS and Windows.
"""
