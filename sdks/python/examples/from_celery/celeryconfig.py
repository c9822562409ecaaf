broker_transport = "muster.celery:Transport"
result_backend = "muster.celery:Backend"
