"""`klamm control`: runs a control of a cluster that was started with `--control`."""

from __future__ import annotations

import argparse
import json
import os
import re
import sys
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote

from klamm.cli.client_access import access_from, read_settings
from klamm.cli.connecting import CONFIG_VARIABLE, SERVER_VARIABLE, open_client, parse_bootstrap, report
from klamm.cli.http_access import kafka_authorization, parse_url, send
from klamm.control.arguments import duration_ms
from klamm.control.command_line import parse_arguments
from klamm.control.declarations import CONTROLS
from klamm.control.dispatch import default_timeout_s, describe
from klamm.control.errors import BAD_ARGUMENT, WARNINGS_HEADER, ControlError
from klamm.control.node_context import CLIENT_ID
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.launch.spec import CONTROL_PORT
from klamm.schemas.exact_json import json_bytes, write_exact

URL_VARIABLE: Final = "KLAMM_CONTROL"
_DEFAULT_URL: Final = f"http://127.0.0.1:{CONTROL_PORT}"
_CHECK_S: Final = 5.0
_RESPONSE_S: Final = 35.0
"""The extra time for which the command waits for the HTTP response, in addition to the control's own timeout."""
_EPILOG: Final = """\
controls:
{controls}

The result is printed as JSON, except for a report on a terminal.
Exit status: 0 done, 1 failed or timed out, 2 invalid arguments or no control port.

examples:
  klamm control reset
  klamm control produce orders key=alice value=tea headers=source=web
  klamm control expect invoices records='[{{"key": "alice"}}]'
  klamm control wait group=billing lag=0 timeout=30
  klamm control fault lose_response api=Produce topic=orders
  klamm control advance 8d"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG.format(controls="\n".join(f"  {name:16} {row.summary}" for name, row in CONTROLS.items()))
    parser.add_argument(
        "--url",
        help=f"the control port (default: ${URL_VARIABLE}, or {_DEFAULT_URL}, which must then belong to the cluster "
        f"of ${SERVER_VARIABLE} if that is set)",
    )
    parser.add_argument(
        "--command-config",
        metavar="FILE",
        default=os.environ.get(CONFIG_VARIABLE) or None,
        help=f"a properties file of a Kafka client, for TLS and the password (default: ${CONFIG_VARIABLE})",
    )
    parser.add_argument("name", metavar="CONTROL", choices=CONTROLS, help="the name of a control")
    parser.add_argument(
        "arguments",
        nargs=argparse.REMAINDER,
        metavar="NAME=VALUE",
        help="its arguments, also as --NAME VALUE; the first one needs no name",
    )


def run(args: argparse.Namespace) -> int:
    if {"-h", "--help"} & set(args.arguments):
        described = describe(args.name)
        print(f"klamm control {args.name}: {described['summary']}\narguments: {', '.join(described['arguments'])}")
        return 0
    try:
        arguments = parse_arguments(args.name, args.arguments)
        url, config = arguments.pop("url", args.url), arguments.pop("command_config", args.command_config)
        settings = read_settings(config)
        if url is None and os.environ.get(URL_VARIABLE):
            url = os.environ[URL_VARIABLE]
        elif url is None:
            url, arguments = _DEFAULT_URL, _guard_default_port(args.name, settings) | arguments
        status, result, text = _post(url, settings, args.name, arguments)
    except (OSError, ValueError, ControlError) as error:
        return report(error, 2)
    if status == 200:
        if CONTROLS[args.name].deletes and "text" in result:
            report(result["text"])
        if CONTROLS[args.name].is_for_people and sys.stdout.isatty():
            text = result["text"] or "klamm has seen nothing to report"
        print(text)  # JSON is printed as received, so that numbers keep their digits
        return 0
    if result.get("saw") is not None:
        print(json.dumps(result["saw"]))
    if status == 401:
        return report(f"{result['error']}: pass their login with --command-config")
    return report(result["error"], 2 if status == BAD_ARGUMENT else 1)


def _guard_default_port(name: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Return extra arguments that keep a control from running on the wrong cluster at the default control port.

    If an environment variable names the bootstrap servers, the result has the `cluster_id` of these servers. The
    control port of any other cluster then refuses the request.

    Raises ValueError if the control deletes data and it is unclear which cluster is meant.
    """
    deletes, servers = CONTROLS[name].deletes, os.environ.get(SERVER_VARIABLE)
    way_out = f"{name} deletes data, so name its control port with --url"
    if deletes and URL_VARIABLE in os.environ:
        raise ValueError(f"${URL_VARIABLE} is empty; {way_out}")
    if not servers:
        return {}
    try:
        with open_client(parse_bootstrap(servers), access_from(settings), _CHECK_S, CLIENT_ID) as client:
            return {"cluster_id": client.metadata().cluster_id or ""}
    except (OSError, KafkaError, ProtocolError) as error:
        if deletes:
            raise ValueError(f"cannot get the cluster id from ${SERVER_VARIABLE} ({error}); {way_out}") from None
        return {}  # a control such as `node start` must work while the brokers are down


def _post(url: str, settings: Mapping[str, str], name: str, arguments: Mapping[str, Any]) -> tuple[int, Any, str]:
    """Send the control to the control port, and print its warnings.

    Return the HTTP status, the parsed body and the body's text. Raises ValueError, OSError or ControlError.
    """
    tls = access_from(settings).tls
    if (address := parse_url(url, is_https=False)) is None:
        raise ValueError(f"--url must be such as {_DEFAULT_URL}, not {url!r}")
    secret = re.match(r"/[\w-]{22}(?=/|$)", address.path)  # `klamm embed` prints such a path; its port has no TLS
    address = address._replace(
        is_https=address.is_https or (tls is not None and not secret), path=secret[0] if secret else ""
    )
    authorization = kafka_authorization(settings)
    timeout_s = duration_ms("timeout", arguments.get("timeout", default_timeout_s(name))) / 1000 + _RESPONSE_S
    timeout_s += duration_ms("during", arguments.get("during") or 0) / 1000
    target, request = f"/control/{quote(name)}", json_bytes(write_exact(arguments))
    try:
        status, body, headers = send(address, tls, timeout_s, "POST", target, request, authorization)
    except OSError as error:
        raise OSError(f"no control port responds at {url}: {error}; start klamm with --control") from None
    text = body.decode(errors="replace").strip()
    try:
        result = json.loads(text)
        for warning in json.loads(headers.get(WARNINGS_HEADER, "[]")):
            report(f"warning: {warning}")
        if status == 200 or isinstance(result["error"], str):
            return status, result, text
    except (ValueError, KeyError, TypeError):
        pass
    raise ValueError(f"{url} is not a control port: {status} {text[:200]}")
