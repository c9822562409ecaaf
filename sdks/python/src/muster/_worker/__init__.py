"""The worker.

A supervisor process holds the streams and runs no handler code, so a handler that holds the GIL or blocks an event
loop cannot make it miss a heartbeat. Handler processes exchange batches of jobs and reports with it over pipes.
"""
