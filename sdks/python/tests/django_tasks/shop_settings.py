SECRET_KEY = "test"
INSTALLED_APPS = ["muster.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite3"}}

_CLIENT = {"timeout": 90, "attempt_timeout": 90}
TASKS = {
    "default": {"BACKEND": "muster.django.Backend", "QUEUES": ["default", "mail"], "OPTIONS": {"client": _CLIENT}},
    "retrying": {
        "BACKEND": "muster.django.Backend",
        "QUEUES": ["retrying"],
        "OPTIONS": {"client": _CLIENT, "job": {"max_attempts": 2}},
    },
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
