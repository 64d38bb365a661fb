"""Reads a container's shell scripts, without executing anything on this machine.

`syntax.py` parses a script, `interpreter.py` follows it, and `expansion.py` computes each command's arguments. A
command must be in the table of programs that the container's image has, and any other raises `Refused`. `utilities.py`,
`text.py` and `network.py` have those that all images share.
"""
