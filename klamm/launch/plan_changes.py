"""Changes the plans of a running cluster's nodes for the controls. A change applies from a node's next startup on."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

from klamm.control.errors import CONFLICT, ControlError
from klamm.launch.ports import Ports
from klamm.server.config.listeners import ADVERTISED, LISTENERS
from klamm.server.security.node_secret import is_for_nodes
from klamm.system.addresses import CURRENT

if TYPE_CHECKING:
    from klamm.launch.node import NodeRunner
    from klamm.launch.plan import NodePlan
    from klamm.presets.preset import Preset
    from klamm.server.config.listeners import Endpoint


class RunnerPlans:
    """Implements `klamm.control.controlled_nodes.NodePlans`."""

    def __init__(
        self, nodes: Sequence[NodeRunner], preset: Preset | None, ports: Ports | None, on_relocated: Callable[[], None]
    ) -> None:
        self._nodes, self._ports, self._on_relocated = nodes, ports, on_relocated
        self.certificate_files = None if preset is None else preset.files

    def replace_key_stores(self, key_stores: Mapping[str, str]) -> None:
        for node in self._nodes:
            node.plan = node.plan._replace(replaced_key_stores=key_stores)

    @contextmanager
    def relocating(self, node_id: int) -> Iterator[None]:
        if CURRENT.port_map is not None:
            raise ControlError(CONFLICT, "a container's ports are fixed, so its node cannot be relocated")
        node = next(each for each in self._nodes if each.serving.node_id == node_id)
        ports = self._ports or Ports()
        try:
            config = node.plan.config()
            listeners = config.listeners
            for_clients = [each for each in listeners.broker if not is_for_nodes(config, each.name)]
            _refuse_mapped_ports(for_clients, listeners.advertised_broker)
            new_ports = {each.name: ports.take(each.host) for each in for_clients}
        except (ValueError, OSError) as error:
            raise ControlError(CONFLICT, f"node {node_id} cannot get other ports: {error}") from None
        # klamm adds a single node's controller listener by itself, and treats it differently from a configured one.
        controllers = listeners.controller[:-1] if config.has_added_listener else listeners.controller
        settings = {LISTENERS: _with_ports([*listeners.broker, *controllers], new_ports)}
        if listeners.with_entry:
            advertised = [*listeners.advertised_broker, *listeners.advertised_controller]
            settings[ADVERTISED] = _with_ports([e for e in advertised if e.name in listeners.with_entry], new_ports)
        node.plan = _moved(node.plan, settings, list(new_ports.values()))
        try:
            yield
        finally:
            ports.nodes_listen()
        self._on_relocated()


def _refuse_mapped_ports(bound: Sequence[Endpoint], advertised: Sequence[Endpoint]) -> None:
    """Raise ValueError if a listener advertises another port than it binds, as it does behind a proxy."""
    bound_ports = {each.name: each.port for each in bound}
    for each in advertised:
        if each.name in bound_ports and each.port not in (0, bound_ports[each.name]):
            raise ValueError(f"it advertises {each}, which is not the port that it listens on")


def _with_ports(endpoints: Sequence[Endpoint], ports: Mapping[str, int]) -> str:
    return ",".join(str(each._replace(port=ports.get(each.name, each.port))) for each in endpoints)


def _moved(plan: NodePlan, settings: Mapping[str, str], new_ports: Sequence[int]) -> NodePlan:
    return plan._replace(port=None, overrides={**plan.overrides, **settings}, held_ports=[*plan.held_ports, *new_ports])
