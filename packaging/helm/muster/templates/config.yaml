# A Secret, because the configuration can contain the signing secrets of HTTP workers.
apiVersion: v1
kind: Secret
metadata:
  {{- include "muster.metadata" (list . "-config") | nindent 2 }}
stringData:
  cluster.toml: |
    {{- include "muster.config" . | nindent 4 }}
