"""Builds klamm's release artifacts, and tests them as users install them, on every supported Python and platform.

Begin with `wheels.py` and `archives.py`. `pythons.py` gets the interpreters, `installed_broker.py` runs an installed
broker, and `__main__.py` prints the platform table of docs/reference/platforms.md.
"""
