"""klamm's own commands, such as `klamm produce` and `klamm groups`, print the same for klamm and for Kafka.

Begin with `transcript.txt`, which has the commands with the output for Kafka. `python -m
compat.features.commands.transcript` records it again.
"""
