"""Measures whether a quota and a fault rule for one client slow down the small requests of another client."""

from __future__ import annotations

import time

from compat.bench.brokers import ON_DISK, Klamm
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.bench.workloads.produce import TinyProduce
from klamm.client import quotas
from klamm.client.blocking import Client

_OTHER = "another-client"


class OtherRules(Subject):
    name = "other-rules"
    sides = ON_DISK
    has_own_brokers = warms_itself = True

    def prepare(self, side: Side, length: Length) -> None:
        plain, ruled = side.make(), side.make()
        side.state[self.name] = {"no_rules_cpu_us": side.beside(plain), "other_rules_cpu_us": side.beside(ruled)}
        assert isinstance(ruled, Klamm)
        ruled.options += ["--fault", f"api=Produce,client_id={_OTHER},do=delay,ms=100"]
        plain.start()
        ruled.start()
        with Client([ruled.bootstrap], time) as admin:
            admin.run(quotas.alter_quotas({"client-id": _OTHER}, {"producer_byte_rate": 1024.0}))

    def measure(self, side: Side, length: Length) -> Figures:
        return {key: TinyProduce().measure(own, length)["tiny_cpu_us"] for key, own in side.state[self.name].items()}

    def clean(self, side: Side) -> None:
        for own in side.state.pop(self.name).values():
            own.target.remove()
