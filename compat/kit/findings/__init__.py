"""Turns the raw differences between two servers' responses into graded findings that a developer can act on.

Begin with `judge.py`, which processes one test case in these stages:

1. `mismatches.py` lists what differs between two responses.
2. `allowances.py` drops what a correct server may do differently, for example because of its settings.
3. `judge.py` itself drops the differences that only follow from an earlier one.
4. `grades.py` grades the rest, by `ordinary.py` (do clients send this request?) and `client_use.py` (do they read this
   field?).
5. `causes.py` groups the findings of all cases, and `sentences.py` describes each group.
"""
