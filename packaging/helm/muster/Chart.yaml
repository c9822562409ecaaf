apiVersion: v2
name: muster
description: A background-job system that runs as a replicated cluster
type: application
version: 0.5.0
appVersion: 0.5.0
# Node ids come from StatefulSet start ordinals and the pod-index label.
kubeVersion: ">=1.28.0-0"
