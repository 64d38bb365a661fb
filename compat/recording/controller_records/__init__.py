"""Records a real Kafka controller's decisions: its responses, and the records that it appends to the metadata log.

Begin with `recorder.py`. `scenarios.py` has the requests.
"""
