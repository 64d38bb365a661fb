"""A blocking HTTP client for tests."""

import urllib.error
import urllib.request
from http.client import HTTPException


def fetch(url, context, headers=None, body=None):
    """The status and the body; 0 without a response."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    try:
        with opener.open(urllib.request.Request(url, body, headers or {}), timeout=30) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read()
    except (OSError, HTTPException):
        return 0, b""
