"""klamm and real Kafka take turns on one data directory, and each continues with what the other has written.

Begin with `scenario.py`. `clients.py` has the clients that outlive a broker, and `recorded.py` has the directories of
earlier releases.
"""
