"""Time, waiting and long work on the event loop, and a node's access to clocks, randomness and the network.

There are three ways to take time: `async def` starts and stops things, a `Reply` waits (`reply.py`), and a generator
does long work in steps (`steps.py`). A task that nobody awaits is started with `tasks.py`. Begin with `runtime.py`,
which has the one `Runtime` of each node.
"""
