"""Security: listeners authenticate their clients (`tls/`, `sasl/`), and an authorizer checks each request.

Begin with `guarded_listener.py` for authentication and `authorizer.py` for authorization.

`server/config/listener_settings.py` looks up each TLS and SASL setting under all the prefixes that Kafka accepts for
it. A `ListenerGuard` (`guarded_listener.py`) holds one listener's TLS and SASL state, which the HTTP services share
(`http_access.py`). `server/config/sources/image_variables.py` and `server/config/sources/bitnami.py` turn the container
images' variables for key stores and users into settings. The header policies and the fetch sessions cache
authorizations, and check again when the metadata offset changes. With ACLs, a topic id that the node does not know
cannot be authorized, so it is never served. Accepted connections are encrypted by `system/tls_layer.py`, which sits
between the socket and the connection and uses Python's `ssl` module. Outgoing connections use the event loop's TLS.
"""
