"""The HTTP server that hosts all of klamm's HTTP services. It is only imported if one of them is enabled.

Begin with `message.py` and `server.py`.
"""
