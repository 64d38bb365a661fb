"""klamm's C code, which `hatch_build.py` compiles if there is a compiler.

Each function has a twin in Python that takes its place otherwise, and a test that compares the two. Begin with
`kproto/record_walk.py`, the twin of `_record_walk.c`.
"""
