"""Groups of every type commit their offsets here.

Begin with `offset_commands.py`.
"""
