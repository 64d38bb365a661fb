"""Splits the cases of a matrix between `.ci/run` and `.ci/run all`."""

import itertools

import pytest


def each_value_once(*axes):
    """Return every combination of the axes as parameters. `.ci/run` runs enough of them to use each value once.

    For `each_value_once(["java", "go"], ["gzip", "lz4", "zstd"])`, it runs java-gzip, go-lz4 and java-zstd.
    `.ci/run all` runs all six. So the order of the values decides which of them meet.
    """
    rounds = range(max(map(len, axes)))
    chosen = {tuple(number % len(axis) for axis in axes) for number in rounds}
    mark = pytest.mark.only_in_all("other combinations use each of these values")
    parameters = []
    for indexes in itertools.product(*(range(len(axis)) for axis in axes)):
        values = [axis[index] for axis, index in zip(axes, indexes, strict=True)]
        parameters.append(pytest.param(*values, marks=[] if indexes in chosen else [mark]))
    return parameters
