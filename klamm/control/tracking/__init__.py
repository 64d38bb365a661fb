"""What brokers and the controlling process record for the controls, such as connected members and failed requests.

`consumers.py`, `fetches.py` and `member_tracker.py` watch the consumers for `wait` and `expel`. `timeline.py` and
`failure_log.py` record what the report shows. Begin with `fetches.py`.
"""
