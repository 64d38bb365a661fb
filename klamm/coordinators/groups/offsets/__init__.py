"""Committed offsets, for all group types.

Begin with `offset_commands.py`.
"""
