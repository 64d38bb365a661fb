"""Real clients and tools use what klamm has around the broker: console, registry, security, image and proxy.

Begin with `programs/`.
"""
