"""`klamm explore`: runs an application again and again, with one fault each time, and reports what goes wrong.

Begin with `search.py`, which decides which runs are made. `faults/` has the table of faults. After a fault, `ending.py`
collects the facts of the run, and `verdicts.py` judges them. Two drivers supply a `Run` (`run.py`):

- `command_search.py` is the command. Its runs (`command_run.py`) have their own clusters and processes, send the items
  of `--input` (`items.py`), and stand between the application and its dependencies (`relay.py`).
- `under_pytest/` repeats a user's tests.

An exploration begins with *clean runs*, which have no fault (`clean_runs.py`). They show what the application does
(`behaviour.py`) and what it should write (`outputs.py`). An application is *at rest* when it has finished its work as
far as klamm can tell. `findings.py` and `steps.py` explain a verdict, and `evidence.py` and `advice.py` its cause.
`gaps.py` says what has not been tested, `policy.py` decides what fails, and `text.py` and `html.py` print the result.

The search drives a `Cluster` and its controls, so it also works with Kafka as the engine. False alarms would make it
useless, so a verdict rests on facts and not on timing where it can, and a finding must come twice before it fails.
"""
