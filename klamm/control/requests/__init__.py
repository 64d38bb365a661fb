"""The `requests` control: the log of what clients have sent and got back.

Brokers record raw frames (`klamm/server/network/request_log.py`), and this package decodes them when someone asks.
Begin with `listing.py`. It gets the frames from `collecting.py`, decodes them with `decoding.py`, and `plain_form.py`
turns each message into plain data without secrets. The report and `klamm explore` call `request_facts` instead of the
control, and get the typed facts of `klamm/observations/reader.py`. With them, `producers.py` tells whether a
transactional producer is still running.
"""
