"""The settings with which Python's Kafka clients connect to a `--secure` preset as the super user."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Callable
from importlib import import_module
from typing import Any, Final
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from klamm.presets.passwords import USER
from klamm.presets.preset import Preset
from klamm.presets.snippets import librdkafka
from klamm.runtime.clock import StoppedClock
from klamm.server.config.listener_settings import OAUTHBEARER

_TOKEN_S: Final = 10


def confluent_kafka(preset: Preset, bootstrap: str) -> dict[str, Any]:
    """Return librdkafka's settings. For IAM logins they include a callback, so they cannot be written as JSON."""
    return librdkafka(preset, bootstrap) | ({"oauth_cb": lambda _: _iam_token(preset)} if preset.is_iam else {})


def kafka_python(preset: Preset) -> dict[str, Any]:
    def provider() -> object:
        try:
            module = import_module("kafka.net.sasl.oauth")
        except ImportError:  # before kafka-python 3
            module = import_module("kafka.sasl.oauth")
        return _provider(module.AbstractTokenProvider, lambda: _token(preset))

    return _arguments(preset, provider)


def aiokafka(preset: Preset) -> dict[str, Any]:
    def provider() -> object:
        return _provider(import_module("aiokafka.abc").AbstractTokenProvider, lambda: asyncio.to_thread(_token, preset))

    return _arguments(preset, provider)


def _arguments(preset: Preset, token_provider: Callable[[], object]) -> dict[str, Any]:
    arguments: dict[str, Any] = {"security_protocol": preset.protocol}
    if preset.files is not None:
        context = arguments["ssl_context"] = ssl.create_default_context(cafile=preset.files.authority)
        if preset.has_client_certificate:
            context.load_cert_chain(preset.files.client, preset.files.client_key)
    if preset.token_url or preset.is_iam:
        arguments |= {"sasl_mechanism": OAUTHBEARER, "sasl_oauth_token_provider": token_provider()}
    elif preset.mechanism:
        arguments |= {
            "sasl_mechanism": preset.mechanism,
            "sasl_plain_username": USER,
            "sasl_plain_password": preset.passwords[USER],
        }
    return arguments


def _provider(base: type, token: Callable[[], object]) -> object:
    """Return a token provider. Both libraries insist on an instance of their own base class."""
    return type("TokenProvider", (base,), {"token": staticmethod(token)})()


def _iam_token(preset: Preset) -> tuple[str, int]:
    """Return a new token for IAM logins, and the Unix time in seconds at which it expires."""
    from klamm.server.security.sasl.aws_signature import LIFETIME_S, signed_token

    now_ms = StoppedClock().time_ms()
    return signed_token(USER, preset.passwords[USER], now_ms), now_ms // 1000 + LIFETIME_S


def _token(preset: Preset) -> str:
    if preset.is_iam:
        token, _ = _iam_token(preset)
        return token
    form = urlencode({"grant_type": "client_credentials", "client_id": USER, "client_secret": preset.passwords[USER]})
    with build_opener(ProxyHandler({})).open(preset.token_url, form.encode(), _TOKEN_S) as response:
        return str(json.load(response)["access_token"])
