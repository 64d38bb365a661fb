"""Measures Produce with acks=all over raw connections: tiny requests, 16 KB batches and 1 MB batches."""

from __future__ import annotations

from typing import Any, ClassVar

from compat.bench import protection
from compat.bench.brokers import IN_MEMORY
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject


class _Produce(Subject):
    """A load on a new topic, which is deleted at once."""

    options: tuple[object, ...]
    partitions = 6
    config: ClassVar[dict[str, str]] = {}
    seconds_min = 0.0

    def measure(self, side: Side, length: Length) -> Figures:
        topic = side.create(self.partitions, **self.config)
        options = ("-topic", topic, "-partitions", self.partitions, *self.options)
        report = side.load("produce", *options, seconds=max(length.seconds, self.seconds_min))
        side.delete(topic)
        side.await_deleted(topic)
        return self.figures(report)

    def figures(self, report: dict[str, Any]) -> Figures:
        raise NotImplementedError


class TinyProduce(_Produce):
    name = "tiny"
    key = "tiny"
    sides = (*Subject.sides, *IN_MEMORY, "kfake", "floor")
    options: tuple[object, ...] = ("-conns", 32, "-warmup", "150ms")

    def figures(self, report: dict[str, Any]) -> Figures:
        cpu_us = report["cpu_s"] / report["requests"] * 1e6
        return {f"{self.key}_per_s": report["requests_per_s"], f"{self.key}_cpu_us": cpu_us}


class TinyPipelined(TinyProduce):
    name = "tiny-pipelined"
    key = "tiny_pipelined"
    options = ("-conns", 16, "-in-flight", 5, "-warmup", "150ms")


class TinyOverTls(TinyProduce):
    name = "tls-tiny"
    key = "tls_tiny"
    sides = Subject.sides
    protection = protection.TLS


class ManyConnections(_Produce):
    """Each of 1,000 connections has one request of one record under way."""

    name = "many-connections"
    sides = (*Subject.sides, "kfake", "floor")
    options = ("-conns", 1000, "-warmup", "1s")
    seconds_min = 1.0  # in a shorter turn, each connection sends only a few requests

    def figures(self, report: dict[str, Any]) -> Figures:
        return {
            "many_connections_per_s": report["requests_per_s"],
            "many_connections_p99_ms": report["latency_us"]["p99"] / 1e3,
        }


class Produce16k(_Produce):
    name = "produce-16k"
    key = "produce_16k"
    sides = (*Subject.sides, "floor")
    options = ("-conns", 2, "-in-flight", 5, "-batch-bytes", 16384)

    def figures(self, report: dict[str, Any]) -> Figures:
        return {f"{self.key}_mb_s": report["mb_per_s"], f"{self.key}_cpu": report["cpu_s"] / report["bytes"] * 1e9}


class Produce16kOverTls(Produce16k):
    name = "tls-produce-16k"
    key = "tls_produce_16k"
    sides = Subject.sides
    protection = protection.TLS


class Produce1m(_Produce):
    name = "produce-1m"
    sides = (*Subject.sides, "floor")
    # The broker's limit, message.max.bytes, is 1 MiB and 12 bytes.
    options = ("-conns", 2, "-in-flight", 5, "-batch-bytes", 1_000_000, "-record-bytes", 1000)

    def figures(self, report: dict[str, Any]) -> Figures:
        return {
            "produce_1m_mb_s": report["mb_per_s"],
            "produce_1m_cpu": report["cpu_s"] / report["bytes"] * 1e9,
            "produce_1m_p99_ms": report["latency_us"]["p99"] / 1e3,
        }


class Append1(_Produce):
    """One log alone: all connections write to it."""

    name = "append-1"
    key = "append_1"
    partitions = 1
    options = ("-conns", 2, "-in-flight", 5, "-batch-bytes", 16384)

    def figures(self, report: dict[str, Any]) -> Figures:
        return {f"{self.key}_mb_s": report["mb_per_s"], f"{self.key}_cpu": report["cpu_s"] / report["bytes"] * 1e9}


class SyncedProduce(_Produce):
    """Every answer waits for a sync (`flush.messages=1`): on one log, where syncs can be shared, and on many."""

    name = "synced-1"
    key = "synced_1"
    partitions = 1
    config: ClassVar[dict[str, str]] = {"flush.messages": "1"}
    options = ("-conns", 32)

    def figures(self, report: dict[str, Any]) -> Figures:
        return {f"{self.key}_per_s": report["requests_per_s"], f"{self.key}_p99_ms": report["latency_us"]["p99"] / 1e3}


class SyncedProduce32(SyncedProduce):
    name = "synced-32"
    key = "synced_32"
    partitions = 32


class Append100(Append1):
    name = "append-100"
    key = "append_100"
    partitions = 100
