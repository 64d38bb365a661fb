"""Tests that applications built on Kafka run unchanged: Connect, MirrorMaker, Streams, Spring and others.

Begin with `streams/suite.py`.
"""
