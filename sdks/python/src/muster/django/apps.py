"""Registers the application, which provides the `muster_worker` command."""

from django.apps import AppConfig


class MusterConfig(AppConfig):
    name = "muster.django"
    label = "muster"
