"""klamm as its users install it: the wheels, the lowest versions of its dependencies, and all Pythons and platforms.

Begin with `wheels.py`. `pythons.py` gets the interpreters, `trial.py` runs an installed broker, and `__main__.py` makes
the table of docs/reference/platforms.md.
"""
