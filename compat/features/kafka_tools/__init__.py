"""Compares klamm's versions of Kafka's command line tools with the originals, on the same broker."""
