"""A node's event loop utilities, and its replaceable access to clocks, randomness and the network.

There are three kinds of asynchronous code. `async def` is for starting and stopping things. A `Reply` is a lightweight
future for waiting (`reply.py`). A generator does long CPU work in short steps (`steps.py`). Background tasks that
nobody awaits are started with `tasks.py`. Begin with `runtime.py`, which defines the `Runtime` that each node has.
"""
