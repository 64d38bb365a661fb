"""Seeded random sequences of requests by several members, sent to klamm and Kafka and compared after each step.

A seed decides all steps. Settings keep timers out of play, and a step ends when both servers have done all that it
causes. The sequences only run on servers that they start: `python -m compat.differential.sequences --help`.
"""
