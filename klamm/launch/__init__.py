"""Starts the nodes of a cluster on this machine."""
