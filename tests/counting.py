"""Measures work in bytecodes, which do not depend on the machine. Tests compare the counts for two sizes."""

import asyncio
import os
import selectors
import sys

from klamm.system import real_time

_LEFT_OUT = os.path.dirname(__file__), os.path.dirname(asyncio.__file__), selectors.__file__, real_time.__file__
"""An earlier test may have made `real_time` read the clock in Python."""


def bytecodes(call) -> int:
    """How many Python executes for `call`."""
    count = 0

    def trace(frame, event, _):
        nonlocal count
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        count += event == "opcode"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        call()
    finally:
        sys.settrace(before)
    return count


class Meter:
    """Counts the bytecodes of each `with` block, which may wait. Those of the tests and of asyncio are left out."""

    def __init__(self) -> None:
        self.counts: list[int] = []

    def __enter__(self) -> None:
        self.counts.append(0)
        self._before = sys.gettrace()
        sys.settrace(self._enter)

    def __exit__(self, *_) -> None:
        sys.settrace(self._before)

    def _enter(self, frame, event, _):
        if frame.f_code.co_filename.startswith(_LEFT_OUT):
            return None
        frame.f_trace = self._count  # Python 3.13 needs it before the next line
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        return self._count

    def _count(self, frame, event, _):
        self.counts[-1] += event == "opcode"
        return self._count
