"""Lets a control see all that clients have been told before it began. Begin with `barrier.py`."""
