"""A node's event loop utilities, and its replaceable access to clocks, randomness and the network.

There are three kinds of asynchronous code. `async def` is for starting and stopping things. A `Reply` is a lightweight
future for waiting (`reply.py`). A generator does long CPU work in short steps (`steps.py`). Background tasks that
nobody awaits are started with `tasks.py`. Begin with `runtime.py`, which defines the `Runtime` that each node has.

A test can pause or isolate a node through its runtime: see `pause.py` and `sockets.py`.

The `advance` control moves neither `clock` nor `kafka_clock`, so all stored times are real. Instead it makes the timers
of groups and share locks fire earlier, and gives each broker a table of the advances. Code that expires stored state
must take the state's age from that table: `kafka_clock.age_ms` for a time that a broker has stamped, and
`log/disk/log_ages.py` for records.
"""
