"""Limits the connections of clients and the rates of their requests, and throttles replication.

Begin with `client_quotas.py`.
"""
