"""The log levels that clients set belong to a node, but Python's loggers belong to the process."""

import logging
from concurrent.futures import ThreadPoolExecutor

import pytest

from klamm.server.broker import Broker
from klamm.server.config.log_levels import loggers, set_level

NAME = "klamm.test_log_levels"


@pytest.fixture
def logger():
    logger = logging.getLogger(NAME)
    logger.setLevel(logging.INFO)
    yield logger
    logger.setLevel(logging.NOTSET)


@pytest.fixture
def nodes():
    nodes = Broker(), Broker()
    yield nodes
    for node in nodes:
        node.clear_log_levels()


def test_the_most_verbose_node_decides_and_each_sees_its_own_level(logger, nodes):
    first, second = nodes
    set_level(first, NAME, "ERROR")
    assert (logger.level, loggers(first)[NAME], loggers(second)[NAME]) == (logging.ERROR, "ERROR", "INFO")
    set_level(second, NAME, "DEBUG")
    assert (logger.level, loggers(first)[NAME], loggers(second)[NAME]) == (logging.DEBUG, "ERROR", "DEBUG")
    second.clear_log_levels()
    assert logger.level == logging.ERROR
    first.clear_log_levels()
    assert logger.level == logging.INFO


def test_a_node_on_a_thread_takes_no_records_from_its_program(logger, nodes):
    with ThreadPoolExecutor(1) as thread:
        thread.submit(set_level, nodes[0], NAME, "FATAL").result()
        assert (logger.level, loggers(nodes[0])[NAME]) == (logging.INFO, "FATAL")
        thread.submit(set_level, nodes[0], NAME, "DEBUG").result()
        assert logger.level == logging.DEBUG


def test_a_level_that_the_program_sets_later_stays(logger, nodes):
    set_level(nodes[0], NAME, "DEBUG")
    logger.setLevel(logging.WARNING)
    nodes[0].clear_log_levels()
    assert logger.level == logging.WARNING
