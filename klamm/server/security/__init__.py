"""Listeners authenticate their clients (`tls/`, `sasl/`), and an authorizer checks each request.

Begin with `guarded_listener.py` and `authorizer.py`.
"""
