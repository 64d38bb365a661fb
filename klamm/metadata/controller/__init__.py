"""The controller's logic: each command reads the metadata image, and decides on records and a response.

Begin with `requests.py`, which maps requests to commands, and `controller.py`.
"""
