"""`klamm cluster hand-over` between klamm and real Kafka.

Begin with `round_trip.py`, which hands a cluster under load to Kafka and back.
"""
