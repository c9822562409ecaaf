broker_url = "muster://"
result_backend = "muster://"
