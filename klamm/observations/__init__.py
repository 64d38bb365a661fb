"""Observations: four mistakes of applications that show in their requests, without any fault.

The report and the console both show them. Begin with `rules.py`, which runs the rules. `extraction.py` reduces a
broker's request log to the facts in `facts.py`, and the other modules each have one rule.

A rule reports only what the facts prove. If a correct application could have sent the same requests, it stays silent.
"""
