"""Each API has one module with its request and its response. Import only those that you need.

Begin with a short one, such as `heartbeat.py`.
"""
