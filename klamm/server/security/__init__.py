"""Security: listeners authenticate their clients (`tls/`, `sasl/`), and an authorizer checks each request.

Begin with `guarded_listener.py` for authentication and `authorizer.py` for authorization.
"""
