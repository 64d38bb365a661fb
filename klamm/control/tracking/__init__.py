"""What brokers and the controlling process record for the controls, such as connected members and failed requests.

`consumers.py`, `fetches.py` and `member_tracker.py` watch the consumers for `wait` and `expel`. `timeline.py` and
`failure_log.py` record what the report shows. `departures.py` finds consumers that may have crashed.
`ledger.py` has what the test itself has written, read and checked.
`settlement_logs.py` collects what share groups have accepted, rejected and dropped. Begin with `fetches.py`.

What a node has recorded is saved before a control stops it (`ControlledCluster.before_end`). Failed connections, logins
and HTTP requests arrive as typed events (`server/network/rejections.py`, `server/http_watch.py`). The timeline's
entries are typed too, and their text is made last.
"""
