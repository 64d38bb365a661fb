"""Measures work in bytecodes, which do not depend on the machine. Tests compare the counts for two sizes."""

import sys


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
