"""Generates the manual's reference pages from the code: `python -m tools.docs`.

Begin with `pages.py`, which lists every generated file. `make docs` builds the site, configured by zensical.toml.
"""
