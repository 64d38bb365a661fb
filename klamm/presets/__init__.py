"""`--secure` makes a protected broker for tests: certificates, users and tokens, and the settings for its clients.

Begin with `preset.py`.
"""
