{{- if eq (empty .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) }}
{{- fail "nodes need certificates from exactly one source: set either tls.certManager.enabled=true or tls.existingSecret" }}
{{- end }}
{{- $name := include "muster.name" . }}
{{- $pod := include "muster.pod" . }}
{{- $strategy := .Values.maintenance | empty | ternary .Values.updateStrategy "OnDelete" }}
{{- $checksum := print $strategy $pod | sha256sum }}
{{- include "muster.checkUpgrade" (list . $strategy $checksum) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "muster.metadata" (list . "") | nindent 2 }}
  annotations:
    # The next upgrade compares this value to find out whether it will restart the pods.
    checksum/rollout: {{ quote $checksum }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  # A pod's ordinal is its node id.
  ordinals:
    start: {{ int .Values.firstNode }}
  # No node becomes ready without a quorum, so pods must not wait for each other to start.
  podManagementPolicy: Parallel
  # Do not add `rollingUpdate`: with it, Kubernetes recreates every deleted pod at the new revision during an update.
  updateStrategy:
    type: {{ $strategy }}
  # Gives workers and clients time to reconnect before an update restarts the next pod. With the Parallel policy,
  # Kubernetes ignores this field before 1.34.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
