"""Real Kafka and klamm each compact a copy of one directory, and must leave the same files.

Begin with `rounds.py`. `input_topic.py` writes the input, `cleaning.py` has both sides clean it, and `reading.py`
compares what they left.
"""
