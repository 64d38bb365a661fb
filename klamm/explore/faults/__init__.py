"""The faults that an exploration tries, for `klamm explore` and under pytest alike.

`table.py` lists them, and chooses those that apply to an application. `priority.py` orders them. The other modules
inject them: at a request, in the log of an input topic, with a second instance, and through outages of the broker, the
disk or a dependency.

A fault is injected by a function that gets a `Run` whose application has not started. It begins the run and *strikes*,
which means that it injects the fault once. It returns False if the run has never reached the point of the fault.
"""

from klamm.explore.faults.fault import Fault
from klamm.explore.faults.table import Abilities, Plan, plan

__all__ = ["Abilities", "Fault", "Plan", "plan"]
