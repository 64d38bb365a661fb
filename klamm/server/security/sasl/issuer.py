"""Fetches a key set (JWKS) or a token from an OAuth token issuer."""

from __future__ import annotations

import urllib.error
import urllib.request
from collections.abc import Mapping
from http.client import HTTPException
from typing import Final

from klamm.server.config.values import ConfigError, split_list
from klamm.system.paths import of_file_url
from klamm.system.text_files import AS_LATIN_1, decode_text, read_text

_TIMEOUT_S: Final = 10.0
_RESPONSE_BYTES_MAX: Final = 1 << 22
_ALLOWED_URLS: Final = "org.apache.kafka.sasl.oauthbearer.allowed.urls"


class Issuer:
    """One URL of a token issuer, with the scheme `https:`, `http:` or `file:`."""

    def __init__(self, setting: str, url: str, options: Mapping[str, str], properties: Mapping[str, str]) -> None:
        """Validate the URL. If it is not allowed, raise a ConfigError that names `setting`.

        `options` are the login module's options, of which the `ssl.*` options apply to HTTPS. `properties` are the Java
        system properties.
        """
        self.url, self._tls = url, None
        scheme = url.partition(":")[0].lower()
        self.is_file = scheme == "file"
        if scheme not in ("http", "https", "file"):
            raise ConfigError(setting, url, "a URL that begins with https:, http: or file:")
        if _ALLOWED_URLS in properties and url not in split_list(properties[_ALLOWED_URLS]):
            raise ConfigError(setting, url, f"one of the URLs of -D{_ALLOWED_URLS} in KAFKA_OPTS")
        if scheme == "https":
            from klamm.server.security.tls.context import client_context
            from klamm.server.security.tls.stores import settings_of_client

            # Java's HTTPS client always verifies the host name, whatever the options say.
            options = {**options, "ssl.endpoint.identification.algorithm": "https"}
            self._tls = client_context(settings_of_client(options, properties))

    def read(self, form: bytes | None = None, headers: Mapping[str, str] | None = None) -> str:
        """Return the content at the URL. This call blocks, and raises ValueError if it fails.

        A `file:` URL is read from disk. Any other URL gets a GET request, or a POST request if `form` is given.
        """
        try:
            if self.is_file:
                return read_text(of_file_url(self.url), errors=AS_LATIN_1)
            request = urllib.request.Request(self.url, form, {"Accept": "application/json", **(headers or {})})
            with urllib.request.urlopen(request, timeout=_TIMEOUT_S, context=self._tls) as response:
                return decode_text(response.read(_RESPONSE_BYTES_MAX), errors=AS_LATIN_1)
        except urllib.error.HTTPError as error:
            with error:
                reason = f"{error.code} {error.read(500).decode('utf-8', 'replace')}".strip()
        except (OSError, ValueError, HTTPException) as error:
            reason = str(error)
        raise ValueError(f"{self.url}: {reason}")
