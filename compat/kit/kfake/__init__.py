"""Runs the kit against franz-go's kfake, as an example of a server that is neither klamm nor Kafka."""
