"""Benchmarks klamm against real Kafka on the same machine: `python -m compat.bench` (see README.md).

Begin with `subject.py`, the base class of the benchmarks in `workloads/`. `run.py` runs each benchmark on each compared
server, which is called a side (`side.py`).
"""
