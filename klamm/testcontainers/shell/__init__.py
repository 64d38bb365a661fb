"""Reads a container's shell scripts, without executing anything on this machine.

`syntax.py` parses a script, and `interpreter.py` follows it. A command must be in the table of programs that the
container's image has, and any other raises `Refused`. `utilities.py` has those that all images share, such as `grep`.
"""
