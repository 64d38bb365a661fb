"""Sends seeded random request sequences from several members to klamm and Kafka, and compares after each step.

The seed determines all steps. The settings keep timers from firing, and a step ends when both servers have finished all
of its effects. Sequences run only on servers that they start: `python -m compat.differential.sequences --help`.
"""
