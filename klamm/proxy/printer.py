"""Prints the proxy's traffic, one line per request and response or in full as JSON. Secrets are hidden."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.errors import ProtocolError
from klamm.kproto.json_form import to_json
from klamm.kproto.message_summary import TopicNames, errors_in, summarize, topics_text
from klamm.kproto.schema import Message
from klamm.proxy.exchange import Exchange, response_start
from klamm.proxy.secrets import hide_secrets
from klamm.system.addresses import address_text
from klamm.system.humanize import size_text
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.proxy.watcher import WatchedLink
    from klamm.runtime.clock import Clock

SUMMARY, FULL, NONE = "summary", "full", "none"
_ERRORS_SHOWN_MAX: Final = 8
_SLOW_MS: Final = 1000.0


class Printer:
    """A watcher that prints events. `form` is `summary` or `full`. With `is_json`, each line is a JSON object."""

    def __init__(
        self,
        write: Callable[[str], object],
        clock: Clock,
        names: TopicNames,
        *,
        form: str = SUMMARY,
        is_json: bool = False,
    ) -> None:
        self._write, self._clock, self._names = write, clock, names
        self._is_full, self._is_json = form == FULL, is_json

    # -- as a watcher --

    def on_open(self, link: WatchedLink) -> None:
        text = f"opened by {address_text(*link.client_address)} to {address_text(*link.to)}"
        self._print(link.id, "open", text, client=address_text(*link.client_address), to=address_text(*link.to))

    def on_request(self, link: WatchedLink, exchange: Exchange) -> None:
        fields = self._head(exchange, exchange.size_bytes)
        message = self._decoded(exchange, is_response=False)
        words = [size_text(exchange.size_bytes), exchange.client_id or "-"]
        if message is not None:
            words += self._summary(message, exchange.version, fields)
        elif exchange.is_token:
            words.append("a SASL token, hidden")
        elif exchange.api is None and exchange.own_response is not None:
            words.append("unknown version, so the proxy asks for an older one")
        elif exchange.api is None:
            words.append("unknown API or version, passes without being read")
        if not exchange.has_response:
            words.append("expects no response")
        if exchange.rule is not None:
            words.append(f"[fault: {exchange.fault}]")
            fields["fault"] = exchange.fault
        text = f"> {_title(exchange)}  {'  '.join(words)}"
        self._print(link.id, "request", text, client_id=exchange.client_id, **fields)

    def on_response(self, link: WatchedLink, exchange: Exchange, took_ms: float) -> None:
        assert exchange.response_frame is not None
        size = len(exchange.response_frame)
        fields = {**self._head(exchange, size), "took_ms": round(took_ms, 3)}
        message = self._decoded(exchange, is_response=True)
        words = [size_text(size), _duration(took_ms)]
        if message is not None and exchange.api is not None:
            if exchange.name == "Metadata":
                self._names.learn(message)
            words += self._errors(message, fields)
            _, version = response_start(exchange.api, exchange.version, exchange.response_frame)
            words += self._summary(message, version, fields)
        if exchange.fault:
            words.append(f"[fault: {exchange.fault}]")
            fields["fault"] = exchange.fault
        self._print(link.id, "answer", f"< {_title(exchange)}  {'  '.join(words)}", **fields)

    def on_close(self, link: WatchedLink, closed_by: str) -> None:
        unanswered = [exchange for exchange in link.pending if exchange.has_response]
        text = f"closed by the {closed_by}"
        if unanswered:
            text += f", no response to {', '.join(_title(exchange) for exchange in unanswered)}"
        fields: dict[str, Any] = {"by": closed_by, "unanswered": [_title(exchange) for exchange in unanswered]}
        if link.is_raw:
            to_server, to_client = link.raw_bytes
            text += f"; {size_text(to_server)} to the server and {size_text(to_client)} to the client not read"
            fields["unread_bytes"] = link.raw_bytes
        self._print(link.id, "close", text, **fields)

    def on_note(self, link: WatchedLink, text: str) -> None:
        self._print(link.id, "note", text, text=text)

    # -- text --

    def _print(self, connection: int, event: str, text_: str, **fields: Any) -> None:
        now_ms = self._clock.time_ms()
        if self._is_json:
            row = {"time_ms": now_ms, "connection": connection, "event": event, **fields}
            self._write(json.dumps(row, ensure_ascii=False) + "\n")
            return
        now = datetime.fromtimestamp(now_ms / 1000).strftime("%H:%M:%S.%f")[:-3]
        self._write(f"{now} #{connection:<3} {plain(text_)}\n")
        if "json" in fields:
            self._write(json.dumps(fields["json"], indent=2, ensure_ascii=False) + "\n")

    @staticmethod
    def _head(exchange: Exchange, size_bytes: int) -> dict[str, Any]:
        return {
            "api": exchange.name,
            "version": exchange.version,
            "correlation_id": exchange.correlation_id,
            "size_bytes": size_bytes,
        }

    @staticmethod
    def _decoded(exchange: Exchange, *, is_response: bool) -> Message | None:
        if exchange.api is None:
            return None
        try:
            message = exchange.response() if is_response else exchange.request()
        except ProtocolError:
            return None
        hide_secrets(message)
        return message

    def _summary(self, message: Message, version: int, fields: dict[str, Any]) -> list[str]:
        summary = summarize(message, self._names)
        words = []
        if summary.groups:
            words.append(f"group {', '.join(summary.groups[:5])}")
        if summary.topics:
            words.append(topics_text(summary.topics))
        if summary.records_bytes:
            words.append(f"{size_text(summary.records_bytes)} of records")
        words += summary.details
        fields.update(topics=summary.topics, groups=summary.groups, records_bytes=summary.records_bytes)
        if self._is_full:
            fields["json"] = to_json(message, version, message.__schema__.is_flexible(version))
        return words

    def _errors(self, message: Message, fields: dict[str, Any]) -> list[str]:
        failures = errors_in(message, self._names)
        fields["errors"] = [{"error": error.name, "where": error.where, "message": error.message} for error in failures]
        words = [f"{error.name}{f' ({error.where})' if error.where else ''}" for error in failures[:_ERRORS_SHOWN_MAX]]
        if len(failures) > _ERRORS_SHOWN_MAX:
            words.append(f"and {len(failures) - _ERRORS_SHOWN_MAX} more errors")
        return words


def _title(exchange: Exchange) -> str:
    return exchange.name if exchange.is_token else f"{exchange.name} v{exchange.version} id {exchange.correlation_id}"


def _duration(took_ms: float) -> str:
    return f"{took_ms:.1f} ms" if took_ms < _SLOW_MS else f"{took_ms / 1000:.2f} s"
