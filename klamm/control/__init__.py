"""Controls: what a test can order or wait for, such as `reset`, `wait`, `fault` and `advance`.

Each control exists once, as a coroutine with a row in `table.py`. `Cluster` calls it directly, and `http_api.py` for
HTTP and `klamm control`. It runs in the event loop that has started the nodes, and reaches them through an
`ControlCall` (`call.py`): `order.run_on(node, function, ...)` calls a function inside a node, in this process or in a
child. That function is a `Work`, and gets the node's `NodeContext` (`node_context.py`). Its arguments and its result
must be plain data.

Begin with `groups.py`, which has both sides of a small control.
"""
