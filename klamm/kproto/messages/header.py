"""The request and response headers, which precede every message body (KIP-482).

The hot path does not use these classes: `frame.py` reads and writes the headers directly.
"""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, string, v


class RequestHeader(Message, versions="1-2", flexible="2+"):
    """The header of a request: API, version, correlation id and client id.

    Version 2 is for flexible requests and ends with a tag section. Even in version 2, `client_id` has an int16 length
    instead of a compact length.
    """

    request_api_key: int16
    request_api_version: int16
    correlation_id: int32
    client_id: string | None = v(flexible=False)


class ResponseHeader(Message, versions="0-1", flexible="1+"):
    """The header of a response, with the `correlation_id` of its request.

    Version 1 is for flexible responses. Responses to ApiVersions always have version 0, because the client does not
    know the broker's versions yet.
    """

    correlation_id: int32
