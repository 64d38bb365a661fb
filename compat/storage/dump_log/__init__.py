"""kafka-dump-log and `klamm log dump` read the same files, and must report the same facts.

Begin with `run.py`. `repairing.py` tests `klamm log repair` on the same directories.
"""
