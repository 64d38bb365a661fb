"""Calls the HTTP services of a klamm that a command has started."""

import json
import ssl
import urllib.error
import urllib.parse
import urllib.request
from base64 import b64encode

from tests.web import fetch


def control(url, name, **arguments):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{url}/control/{name}", json.dumps(arguments).encode()) as response:
        return json.load(response)


def as_admin(kinds, folder):
    """Return the TLS context and headers for an administrator's HTTP requests."""
    context = ssl.create_default_context(cafile=folder / "ca.pem" if "tls" in kinds else None)
    if "mtls" in kinds:
        context.load_cert_chain(folder / "client.pem", folder / "client.key")
    headers = {"authorization": f"Basic {b64encode(b'admin:admin-secret').decode()}"}
    if "oauth" in kinds:
        _, body = fetch(token_url(folder), None, headers, b"grant_type=client_credentials")
        headers = {"authorization": f"Bearer {json.loads(body)['access_token']}"}
    return context, headers


def token_url(folder):
    lines = (folder / "client.properties").read_text().splitlines()
    return dict(line.split("=", 1) for line in lines)["sasl.oauthbearer.token.endpoint.url"]
