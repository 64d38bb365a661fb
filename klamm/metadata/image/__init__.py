"""The in-memory metadata: an immutable image for each offset, and the deltas between images.

Begin with `image.py`.
"""
