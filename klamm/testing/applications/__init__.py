"""`Cluster.run`: runs the application under test, and turns its crash into the error of the test's current wait.

Begin with `application.py`, which has the handle that a test gets. `launches.py` has the three ways to run an
application: on a thread, as an asyncio task, and as a command.

`run` is not a control, because the control port must never run programs.
"""
