"""Quotas: limits on client connections and request rates, and replication throttles.

Begin with `client_quotas.py`.
"""
