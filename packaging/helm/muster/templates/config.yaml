{{- /*
Each configuration has its own key, so that a pod keeps the configuration of its revision when it restarts.

The API server merges stringData into the stored keys, so a patch never removes the keys of other revisions. The keys that pods
use are also listed here, because `helm upgrade --force` replaces the whole Secret.
*/}}
{{- $name := printf "%s-config" (include "muster.name" .) }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $name | dig "data" dict }}
{{- $files := dict }}
{{- range include "muster.livePods" . | fromJsonArray }}
{{- if hasKey $stored .configKey }}
{{- $_ := get $stored .configKey | b64dec | set $files .configKey }}
{{- end }}
{{- end }}
{{- $_ := include "muster.config" . | set $files (include "muster.configKey" .) }}
# A Secret, because the configuration can contain the signing secrets of HTTP workers.
apiVersion: v1
kind: Secret
metadata:
  {{- include "muster.metadata" (list . "-config") | nindent 2 }}
stringData:
  {{- toYaml $files | nindent 2 }}
