"""The directories, ports and addresses of one run, which the user's commands get through placeholders."""

from __future__ import annotations

import os
import shutil
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from klamm.explore.options import APPLICATION, ExploreError, Options
from klamm.system.addresses import address_text
from klamm.system.tcp import port_of
from klamm.system.text_files import AS_LATIN_1, MIB, as_utf8, read_limited, unix_lines

if TYPE_CHECKING:
    from klamm.explore.instances import Launcher
    from klamm.explore.relay import Relay
    from klamm.testing.applications.launches import CommandLaunch

_ROWS_BYTES_MAX: Final = 1024 * MIB


class Workspace:
    """Runs the user's commands with the values of their placeholders. `address` is that of the cluster."""

    def __init__(
        self, options: Options, launcher: Launcher, directory: Path, address: str, relays: Mapping[str, Relay]
    ) -> None:
        self._options = options
        self._launcher = launcher
        self._directory = directory
        self._address = address
        self.relays = relays
        self._ports = {(name, instance): _free_port() for name in options.services for instance in (1, 2)}
        (directory / "run").mkdir()

    def _places(self, service: str, instance: int = 1) -> dict[str, str]:
        """Return the values of a service's placeholders."""
        state = self._directory / "state" / f"{service}-{instance}"
        state.mkdir(parents=True, exist_ok=True)
        return {
            **{name: f"127.0.0.1:{relay.port}" for name, relay in self.relays.items()},
            **{f"{name}:port": str(relay.port) for name, relay in self.relays.items()},
            **{f"{name}:port": str(self._ports[name, 1]) for name in self._options.services if name != APPLICATION},
            "bootstrap_servers": self._address,
            "run_dir": str(self._directory / "run"),
            "state_dir": str(state),
            "instance": str(instance),
            "port": str(self._ports[service, instance]),
        }

    def launch(self, service: str, instance: int, *, moves_java_files: bool) -> CommandLaunch:
        places = self._places(service, instance)
        variables = {}
        if moves_java_files:
            others = os.environ.get("JAVA_TOOL_OPTIONS", "")
            variables["JAVA_TOOL_OPTIONS"] = f'"-Djava.io.tmpdir={places["state_dir"]}" {others}'.strip()
        return self._launcher.start(self._options.services[service], places, **variables)

    def run_shell(self, option: str, line: str, *, to_file: Path | None = None, **own: str) -> CommandLaunch:
        """Run one of the user's shell commands, with the placeholders of the first service.

        It gets the real addresses of the dependencies, because all that passes a relay counts as the application's.
        """
        places = self._places(next(iter(self._options.services))) | own
        for name, (host, port) in self._options.dependencies.items():
            places |= {name: address_text(host, port), f"{name}:port": str(port)}
        return self._launcher.run_shell(option, line, places, to_file=to_file)

    def send_item(self, item: str) -> CommandLaunch:
        assert self._options.input is not None
        return self.run_shell("--input", self._options.input, item=item)

    def read_rows(self) -> str:
        """Return what the command of `--output` prints. Raises ExploreError."""
        if self._options.output is None:
            return ""
        path = self._directory / "rows"
        command = self.run_shell("--output", self._options.output, to_file=path)
        if command.error:
            raise ExploreError(f"--output: {command.error}")
        try:
            chunks = as_utf8(iter([read_limited(path, _ROWS_BYTES_MAX)]), may_be_binary=True)  # psql -z prints zeros
            return unix_lines(b"".join(chunks).decode(errors=AS_LATIN_1))
        except OSError as error:
            raise ExploreError(f"--output: cannot read what the command has printed: {error.strerror}") from None

    @property
    def has_state(self) -> bool:
        """Whether the application has put a file into a state directory."""
        return any(files for _, _, files in os.walk(self._directory / "state"))

    @property
    def has_durable_files(self) -> bool:
        return any(files for _, _, files in os.walk(self._directory / "run"))

    def empty_state(self) -> None:
        shutil.rmtree(self._directory / "state")


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return port_of(listener)
