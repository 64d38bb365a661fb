"""Readers of the metadata get immutable images, and the deltas between them.

Begin with `image.py`.
"""
