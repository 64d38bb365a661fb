"""The web console: an HTTP API, and static pages that need no build step (`pages/`).

The package is imported only if the console is enabled. Begin with `api.py`, which lists the routes. The console reads
the metadata image directly, and uses the operations of `klamm.client` for everything else.

The pages are JavaScript modules, and use only relative URLs. They collect events with short polls instead of one long
response (`polls.py`), because a browser allows only six connections to a host across all its windows.

Three mechanisms keep the pages right on a busy cluster. `pages/forms.js` has the one form, which owns its draft, and
the one confirmation. `records/tail.py` follows topics by id and counts what it leaves out, and `pages/api.js` tells a
page when a stream was interrupted. A route names what its result lacks with `errors.with_gaps`.

A broker with a console keeps a request log even without controls. `observations.py` asks the other consoles for their
facts, and runs the same rules as the report.
"""
