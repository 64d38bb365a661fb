"""Implements `klamm log dump`, which turns data files into "facts": one JSON object per batch, record or entry."""
