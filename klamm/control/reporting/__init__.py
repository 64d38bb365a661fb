"""The `report` control, which explains a failed test.

Begin with `report.py`, which collects the parts and formats them. `overview.py` asks the cluster for its topics and
groups, and `causes.py` draws conclusions from them, from the clients' errors and from the request log. `observing.py`
adds the observations. The recording happens elsewhere, in `control/tracking/`.

The causes begin with the clients' errors. The report does not guess why a request was not sent.
`reset_effects.py` leaves out the errors that a reset has caused.
"""
