"""A segment is one `.log` file with its indexes.

Begin with `segment.py`.
"""
