"""The web console is an API and pages without a build step (`pages/`). It is imported only if it is switched on.

Begin with `api.py`, which has the paths. The console reads the metadata image, and runs the operations of
`klamm.client` for all else.
"""
