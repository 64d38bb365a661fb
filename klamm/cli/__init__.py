"""The `klamm` command: it parses arguments and prints results, and other packages do the work.

Begin with `main.py`. `start.py` runs brokers; `commands/` and `kafka_tools/` talk to a running cluster.
"""
