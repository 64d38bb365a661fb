"""Support for Fetch requests of consumers and followers: fetch sessions, and waiting for records.

Begin with the handler, `handlers/fetch.py`, and then read `waiting_fetch.py`.

Large responses are views of memory-mapped files that only the kernel reads, and small ones are copies. A fetch that
waits for more data counts the appended bytes, and reads the logs once there are enough (`waiting_fetch.py`).
"""
