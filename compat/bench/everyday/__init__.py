"""Measures the everyday work of tests and commands beside what a user would write instead. Begin with `__main__.py`."""
