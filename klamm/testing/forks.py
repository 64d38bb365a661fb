"""Lets a forked child reset its parent's cluster, and create topics in it.

The child cannot reach the cluster directly, because it has neither the cluster's thread nor its pipes. So before the
first fork, each running cluster opens a control port on loopback with a secret in its URL, and the child inherits that
URL.
"""

from __future__ import annotations

import concurrent.futures.thread  # noqa: F401  # see _before_fork
import contextlib
import os
import sys
import threading
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

from klamm.control.errors import TIMED_OUT, ClusterError, ControlError, ControlTimeoutError
from klamm.testing.logs import THREAD_NAME

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.testing.cluster_process import ClusterProcess
    from klamm.testing.cluster_thread import ClusterThread

_OPEN_S: Final = 5.0
_RESPONSE_S: Final = 30.0
"""The extra time for which a forked child waits for the HTTP response, in addition to the control's own timeout."""
_urls: Final = WeakKeyDictionary["ClusterThread | ClusterProcess", str]()


def open_port(host: ClusterThread | ClusterProcess) -> None:
    """Open a cluster's private control port before the first fork. If that fails, `call` reports it later."""
    if host not in _urls:
        _urls[host] = ""
        with contextlib.suppress(OSError, RuntimeError, ValueError):
            _urls[host] = host.open_private_port(_OPEN_S)


def call(host: ClusterThread | ClusterProcess, name: str, arguments: Mapping[str, Any]) -> Any:
    """Run a control from a forked child. Raises ControlError if it fails, and ClusterError if it cannot be sent."""
    import json
    from http.client import HTTPConnection, HTTPException
    from urllib.parse import urlsplit

    from klamm.control.arguments import duration_ms

    if not _urls.get(host):
        raise ClusterError(f"a forked child cannot call {name}: the cluster could not open a port before the fork")
    url, timeout = urlsplit(_urls[host]), arguments.get("timeout")
    timeout_s = None if timeout is None else duration_ms("timeout", timeout) / 1000
    body = json.dumps({**arguments, "timeout": timeout_s}, default=repr)
    try:
        with contextlib.closing(HTTPConnection(url.netloc, timeout=(timeout_s or 0) + _RESPONSE_S)) as connection:
            connection.request("POST", f"{url.path}/control/{name}", body)
            response = connection.getresponse()
            result = json.load(response)
    except (OSError, HTTPException) as error:
        raise ClusterError(
            f"{name} got no response, as the parent process may have stopped the cluster: {error}"
        ) from None
    if response.status != 200:
        error_class = ControlTimeoutError if response.status == TIMED_OUT else ControlError
        raise error_class(response.status, result["error"], result.get("saw"))
    return result


RUNNING: Final = WeakKeyDictionary["ClusterThread | ClusterProcess", int]()
"""The running clusters, each with the id of the process that started it."""


def _before_fork() -> None:
    """Prepare the clusters of this process, so that a forked child can call `reset()` and `create_topic()`.

    This hook must run before the fork hook of `concurrent.futures.thread`, which takes a lock that a cluster's event
    loop may need. That order is guaranteed, because that module is imported first, and before-fork hooks run in reverse
    order of registration.
    """
    if threading.current_thread().name == THREAD_NAME:  # a cluster cannot wait for its own event loop
        return
    for host, owner in list(RUNNING.items()):
        if owner == os.getpid():
            open_port(host)


if sys.platform != "win32":
    os.register_at_fork(before=_before_fork)
