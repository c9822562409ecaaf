{{- if eq (empty .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) }}
{{- fail "nodes need certificates from exactly one source: set either tls.certManager.enabled=true or tls.existingSecret" }}
{{- end }}
{{- $name := include "muster.name" . }}
{{- $config := include "muster.config" . }}
{{- $scheme := fromToml $config | dig "tls" "metrics" false | ternary "HTTPS" "HTTP" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "muster.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  # A pod's ordinal is its node id.
  ordinals:
    start: {{ int .Values.firstNode }}
  # No node becomes ready without a quorum, so pods must not wait for each other to start.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
  # Gives workers and clients time to reconnect before an update restarts the next pod.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "muster.selector" . | nindent 8 }}
      annotations:
        # Restarts the pods when the configuration changes.
        checksum/config: {{ sha256sum $config | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # A Service named muster would add MUSTER_* variables to the environment.
      enableServiceLinks: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity:
        {{- $pods := dict "matchLabels" (include "muster.selector" . | fromYaml) | toJson }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{ $pods }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector: {{ $pods }}
            {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: muster
          {{- $repository := required "image.repository is required: push the image that scripts/package builds to your registry" .Values.image.repository }}
          image: {{ printf "%s:%s" $repository (default .Chart.AppVersion .Values.image.tag) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server, --log-format, json]
          env:
            - name: MUSTER_CONFIG
              value: /etc/muster/config/cluster.toml
            - name: MUSTER_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # This Secret exists only while a new node joins.
            - name: MUSTER_JOIN
              valueFrom:
                secretKeyRef: {name: {{ $name }}-join, key: token, optional: true}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: api, containerPort: 7001}
            - {name: peer, containerPort: 7101}
            - {name: metrics, containerPort: 7201}
          livenessProbe:
            httpGet: {path: /live, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources: {{ toJson .Values.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
            - {name: config, mountPath: /etc/muster/config, readOnly: true}
            - {name: tls, mountPath: /etc/muster/tls, readOnly: true}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      # Mode 288 is 0440: a node rejects keys that other users can read, and reads these files through fsGroup.
      volumes:
        - name: config
          secret: {secretName: {{ $name }}-config, defaultMode: 288}
        - name: tls
          projected:
            defaultMode: 288
            sources:
              {{- range $index, $id := include "muster.nodes" . | splitList " " }}
              {{- $secret := $.Values.tls.existingSecret }}
              - secret:
                  name: {{ default (printf "%s-node-%s" $name $id) $secret | quote }}
                  items:
                    {{- range $path, $key := dict (printf "node-%s.pem" $id) "tls.crt" (printf "node-%s.key" $id) "tls.key" }}
                    - {key: {{ empty $secret | ternary $key $path }}, path: {{ $path }}}
                    {{- end }}
                    {{- if eq $index 0 }}
                    - {key: {{ empty $secret | ternary "ca.crt" "ca.pem" }}, path: ca.pem}
                    {{- end }}
              {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
