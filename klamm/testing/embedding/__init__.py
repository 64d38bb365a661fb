"""Runs clusters for the tests of a program in another language. `klamm embed` is the command.

Begin with `starting.py`, which starts one cluster. `shared.py` serves many clusters from one process, and
`klamm/system/stand_in.py` gives each of those its own process id.

`owner_thread` in `runtime/io_thread.py` tells which cluster a log record comes from.
"""
