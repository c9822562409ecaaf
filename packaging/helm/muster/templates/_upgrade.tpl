{{/*
The release's existing pods as a JSON list. The list is empty without a connection to Kubernetes, as in
`helm template`.
*/}}
{{- define "muster.livePods" -}}
{{- $pods := list -}}
{{- range lookup "v1" "Pod" .Release.Namespace "" | dig "items" list -}}
{{- $id := dig "metadata" "labels" "apps.kubernetes.io/pod-index" "" . -}}
{{- if eq .metadata.name (printf "%s-%s" (include "muster.name" $) $id) -}}
{{- /* The pods of chart 0.3 mount the whole Secret, and read this key. */ -}}
{{- $pod := dict "id" $id "ready" false "configKey" "cluster.toml" -}}
{{- if not .metadata.deletionTimestamp -}}
{{- range dig "status" "conditions" list . -}}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $_ := set $pod "ready" true }}{{ end -}}
{{- end -}}
{{- end -}}
{{- range .spec.volumes -}}
{{- if eq .name "config" -}}
{{- range dig "secret" "items" list . }}{{ $_ := set $pod "configKey" .key }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $pods = append $pods $pod -}}
{{- else if and $id $.Release.IsUpgrade -}}
{{- $selector := include "muster.selector" $ | fromYaml -}}
{{- if pick .metadata.labels "app.kubernetes.io/name" "app.kubernetes.io/instance" | deepEqual $selector -}}
{{- fail (printf "fullnameOverride would replace the pod %s with %s-%s, which has an empty volume. Restore its previous value" .metadata.name (include "muster.name" $) $id) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $pods -}}
{{- end -}}

{{/*
Rejects an upgrade that would stop a member of the cluster at the wrong time. Takes a list of the root context, the update
strategy and the rollout checksum.

The StatefulSet controller restarts the pods from the highest number down. With the Parallel policy, it waits only for the pods
that it has already restarted, and ignores a lower one that is down.
*/}}
{{- define "muster.checkUpgrade" -}}
{{- $root := index . 0 -}}
{{- $name := include "muster.name" $root -}}
{{- $live := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
{{- if $live -}}
{{- $nodes := include "muster.nodes" $root | splitList " " -}}
{{- $ready := list -}}
{{- range include "muster.livePods" $root | fromJsonArray -}}
{{- if .ready -}}
{{- if not (has .id $nodes) -}}
{{- fail (printf "firstNode (%d) and replicas (%d) exclude the pod %s-%s, which is still a member of the cluster. Run `muster cluster remove %s` first, and wait until the pod is no longer ready" (int $root.Values.firstNode) (int $root.Values.replicas) $name .id .id) -}}
{{- end -}}
{{- $ready = append $ready .id -}}
{{- end -}}
{{- end -}}
{{- if and (eq (index . 1) "RollingUpdate") (ne (index . 2) (dig "metadata" "annotations" "checksum/rollout" "" $live)) -}}
{{- $down := "" -}}
{{- range $nodes -}}
{{- if not (has . $ready) -}}
{{- $down = . -}}
{{- else if $down -}}
{{- fail (printf "the pod %s-%s is not ready, so restarting %s-%s could cost the quorum. Upgrade when it is ready. If it needs this upgrade to become ready, set updateStrategy=OnDelete and delete that pod" $name $down $name .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
