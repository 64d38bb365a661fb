"""Tests of nodes that join a running cluster, from a metadata snapshot and from other machines."""
