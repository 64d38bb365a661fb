"""klamm and real Kafka recover damaged log directories, and must get the same result.

Begin with `run.py`. `template.py` has Kafka write the logs, `damages.py` lists what is done to them, and `reasons.py`
explains the differences that remain.
"""
