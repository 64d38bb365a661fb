"""Tests of the archives that bundle Python, and of the packages in clients/, installed as users install them."""
