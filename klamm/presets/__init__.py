"""The `--secure` presets, which set up a secured broker for tests: certificates, users, tokens and client settings.

Begin with `preset.py`.
"""
