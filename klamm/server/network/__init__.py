"""Carries requests from client connections to their handlers, and sends requests to other nodes.

Begin with `api_table.py`, then read `call.py` for the steps of a request. `dispatch.py` has the fast path that skips
those steps when it can.

A request takes these steps:

1. `listener.py` accepts connections, within the limits of `server/quotas/connection_quotas.py`.
2. `connection.py` reads into a buffer that all connections of a listener share, and splits it into frames
   (`kproto/frame.py`). A request is served once the connection's earlier requests have their responses, so a response
   never shows an older state than the one before it. Only consecutive Produce requests overlap. After 8 ms, the rest of
   a long pipeline waits for the next event loop iteration. With `klamm.lenient`, a waiting fetch or a held heartbeat
   returns as soon as the next request arrives (`LongPoll` in `kproto/request.py`).
3. `call.py` takes each request through the same steps: decode, inject faults, authorize, handle or forward, throttle,
   and encode. Requests from the HTTP services enter already decoded, with their user's principal
   (`server/cluster_client.py`). A node's own requests reach the same handlers with the same timeouts. Metrics and the
   console watch these steps as an `Observer` (`policies.py`).
4. `dispatch.py` has a fast path for small requests to which no fault rule, quota or observer applies. With ACLs, it
   serves only Produce, Fetch and ApiVersions requests that are fully allowed. It either completes a request or passes
   it to step 3 before it has any effect. Which policies apply is cached for each connection and API
   (`header_policies.py`).
5. A handler in `server/handlers/` gets the `Broker`, a `RequestContext` and the request. It returns the response, or a
   `Reply` if it has to wait; the hot path creates no asyncio task. A handler does not check permissions, throttle or
   forward. Handlers and message classes are imported with the first request of their API.
6. Responses are sent in request order.

Large frames are decoded and encoded in steps (`runtime/steps.py`), and long requests take turns. Their handlers are
generators, or get a few elements at a time (`split_requests.py`). The controller executes one command at a time, also
in steps, and writes a large set of records as a metadata transaction (`metadata/controller/commands.py`).

For Metadata responses, each topic is encoded once per API version and cached. A broker can advertise a different
address to each client, depending on how the client reached it (`auto_advertise.py`).

A broker with controls or a console records raw frames at the socket (`request_log.py`), so the log shows what a client
really sent and got, and requests keep their fast paths. Large frames lose their records, but keep the batch headers
(`frame_outline.py`). Produce, fetches and all other requests each have a bounded ring. `logged_frames.py` decodes the
log. With Kafka as the engine, `engine/proxy_log.py` fills the same rings.
"""
