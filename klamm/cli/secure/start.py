"""`klamm start --secure`."""

from __future__ import annotations

import argparse
import logging
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from klamm.launch.own_files import has_other_data
from klamm.presets.preset import Preset, parse_kinds, preset
from klamm.presets.secure_folder import write_private
from klamm.presets.users import create_users, start_issuer
from klamm.server.config.client_listener import advertised_host
from klamm.server.config.profiles import DEFAULT_HOST, DEFAULT_PORT

if TYPE_CHECKING:
    from klamm.server.node import Node

log = logging.getLogger(__name__)


def preset_of(args: argparse.Namespace) -> Preset:
    """Creates the certificates if they are missing. Raises ConfigError, OSError."""
    port = DEFAULT_PORT if args.port is None else args.port
    return preset(parse_kinds(args.secure), Path(args.secure_dir).absolute(), args.host or DEFAULT_HOST, port)


async def introduce(node: Node, chosen: Preset, args: argparse.Namespace) -> None:
    """Create the users, and print how clients connect. Raises KafkaError."""
    if chosen.scram_users:
        await create_users(node.broker, None if args.memory else node.config.log_dirs[0])
    if chosen.mechanism == "OAUTHBEARER":
        args.token_issuer = await start_issuer(Path(args.secure_dir).absolute(), args.host or DEFAULT_HOST)
        chosen = chosen._replace(token_url=args.token_issuer.url)
    text = describe(chosen, node.bootstrap_servers, args)
    print(text, file=sys.stderr if args.ready_file == "-" else sys.stdout, flush=True)


def describe(chosen: Preset, bootstrap: str, args: argparse.Namespace) -> str:
    """How clients connect. Also writes it to a properties file for Java, unless that is the user's own."""
    from klamm.presets.snippets import is_klamms, properties, snippets

    file = Path(args.secure_dir).absolute() / "client.properties"
    host = advertised_host(args.host or DEFAULT_HOST)
    if has_other_data(str(file), lambda data: is_klamms(data.decode("latin-1"), host)):
        log.warning("%s is not updated: klamm has not written it, or it was edited. Remove it to get a new one", file)
        return snippets(chosen, bootstrap)
    write_private(file, properties(chosen, bootstrap).encode())
    return f"{snippets(chosen, bootstrap)}\n\nThe first is also in {file}"
