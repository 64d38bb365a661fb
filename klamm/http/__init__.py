"""One HTTP server carries all HTTP services of klamm. It is imported only if one of them is switched on.

Begin with `message.py` and `server.py`.
"""
