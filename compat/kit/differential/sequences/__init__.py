"""Sends the same random request sequences to klamm and Kafka, and compares the responses after each step.

A sequence simulates several clients, such as the members of a group, and a seed determines all its steps. To keep
results repeatable, the broker settings prevent timers from firing, and each step waits until both servers have fully
processed it. With `--restarts`, both servers also restart at the points in `sequence.RESTARTS`. The tool always starts
its own servers: see `python -m compat.kit.differential.sequences --help`.
"""
