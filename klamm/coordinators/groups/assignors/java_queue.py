"""A priority queue that returns equal elements in the order of Java's `PriorityQueue`.

Kafka's assignors use such a queue to pick the least loaded member. `heapq` sifts differently, so it would pick another
member when loads are equal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class _Entry(Generic[T]):
    __slots__ = ("item", "priority")

    def __init__(self, priority: Any, item: T) -> None:
        self.priority = priority
        self.item = item


class JavaQueue(Generic[T]):
    """A binary heap. The priority of an element is computed when it is added."""

    def __init__(self, priority: Callable[[T], Any], items: Iterable[T] = ()) -> None:
        self._priority = priority
        self._heap: list[_Entry[T]] = []
        for item in items:
            self.add(item)

    def __bool__(self) -> bool:
        return bool(self._heap)

    def add(self, item: T) -> None:
        entry, heap = _Entry(self._priority(item), item), self._heap
        index = len(heap)
        heap.append(entry)
        while index:
            parent = (index - 1) // 2
            if heap[parent].priority <= entry.priority:
                break
            heap[index] = heap[parent]
            index = parent
        heap[index] = entry

    def take(self) -> T:
        """Remove and return the element with the lowest priority."""
        heap = self._heap
        lowest, last = heap[0], heap.pop()
        if heap:
            index, end = 0, len(heap)
            while (child := 2 * index + 1) < end:
                if child + 1 < end and heap[child].priority > heap[child + 1].priority:
                    child += 1
                if last.priority <= heap[child].priority:
                    break
                heap[index] = heap[child]
                index = child
            heap[index] = last
        return lowest.item
