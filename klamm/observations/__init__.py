"""Observations: four common mistakes that an application's requests reveal, even if no fault is injected.

The report and the console both show them. Begin with `rules.py`, which runs the four rules in `producers.py`,
`commits.py`, `resumes.py` and `keys.py`. Their input is prepared in two steps: `reader.py` reads each logged request,
and `extraction.py` follows the connections to produce the `Facts` of `facts.py`.

A rule reports only what the facts prove. If a correct application could have sent the same requests, it reports
nothing.

This package lies below the console, so that the report and the console can both use it. The rules are a client
operation that reads records only to confirm a suspicion.
"""
