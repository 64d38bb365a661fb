"""`klamm explore`: runs an application again and again, with one fault each time, and reports what goes wrong.

Begin with `search.py`, which decides which runs are made. `run.py` is one run on its own cluster, and `instances.py`
keeps the application's processes running in it. `behaviour.py` learns from a clean run what the application does,
`faults.py` has the faults that may apply, and `outputs.py` compares a run's output with that of the clean runs.
`findings.py` explains a verdict, and `text.py` and `html.py` print the result.

The search drives a `Cluster` and its controls, so it also works with Kafka as the engine. `history.py` gets the typed
timeline and requests. The words that all clean runs have in common identify the output records.

False alarms would make the search useless, so a verdict rests on facts and not on timing where it can (`verdicts.py`).
Each finding is repeated before it is reported.

`under_pytest/` makes the same search with a user's tests.
"""
