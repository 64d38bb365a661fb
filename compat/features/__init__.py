"""Tests of klamm's features beyond the broker, with real clients and tools: console, registry, security, image and
proxy.

Begin with `programs/`.
"""
