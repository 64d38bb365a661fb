"""Nodes join a running cluster as they do for users: from a snapshot, and from other machines."""
