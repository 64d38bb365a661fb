"""The web console: an HTTP API, and static pages that need no build step (`pages/`).

The package is imported only if the console is enabled. Begin with `api.py`, which lists the routes. The console reads
the metadata image directly, and uses the operations of `klamm.client` for everything else.
"""
