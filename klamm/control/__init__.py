"""Controls: the operations with which a test changes a cluster or waits for it, such as `reset`, `wait` and `fault`.

A control runs in the event loop that started the nodes, so it keeps working while a node is down. It has two sides:
- Outside the nodes, a coroutine gets a `ControlCall` (`call.py`), which has the cluster and the deadline.
  That module explains a node's states, and what a control may do in each.
- Inside a node, `call.run_on(node, function, ...)` runs a function that gets a `NodeContext` (`node_context.py`). The
  node can be in a child process, so the function's arguments and result must be picklable.

The files at the top declare, check and run the controls, and the folders implement them. `scopes.py` says which test a
call belongs to, and `tracking/` has what is recorded for the controls. Begin with `disruptions/groups.py`, which has
both sides of a small control.

`call.retry(attempt)` repeats an attempt while it raises `NotYet`, and the last reason becomes the timeout's message.
"""
