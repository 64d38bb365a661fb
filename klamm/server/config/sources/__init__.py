"""The sources of a node's settings: properties files, environment variables, profiles and command-line options.

Begin with `properties.py` and `environment.py`. `broker_config.py` in the parent package merges their results.
"""
