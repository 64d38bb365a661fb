"""Loops of load and faults: nothing that was acknowledged is lost or doubled.

Begin with `kill_loop/`.
"""
