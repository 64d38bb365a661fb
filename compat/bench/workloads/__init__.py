"""The benchmarks, grouped by what they measure. Most are subclasses of `compat.bench.subject.Subject`.

Begin with `produce.py`. `compat/bench/__main__.py` and `compat/bench/cluster.py` list the benchmarks that they run.
"""
