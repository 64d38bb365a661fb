"""The sources of a node's settings: properties files, environment variables, profiles and command-line options.

Begin with `environment.py`. `system/properties.py` parses the files, and `broker_config.py` in the parent package
merges all sources.
"""
