"""The scripted node, the real cluster, and the driver of a client's test program."""
