{{/* The prefix of all object names. Kubernetes appends a revision hash to it in a label of at most 63 characters. */}}
{{- define "muster.name" -}}
{{- $derived := ternary .Release.Name (printf "%s-muster" .Release.Name) (contains "muster" .Release.Name) -}}
{{- default $derived .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "muster.selector" -}}
app.kubernetes.io/name: muster
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "muster.labels" -}}
{{ include "muster.selector" . }}
app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The metadata of a namespaced object. Takes a list of the root context and the suffix of the name. */}}
{{- define "muster.metadata" -}}
{{- $root := first . -}}
name: {{ include "muster.name" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "muster.labels" $root | nindent 2 }}
{{- end -}}

{{/* The node ids, separated by spaces. */}}
{{- define "muster.nodes" -}}
{{- seq (int .Values.firstNode) (add .Values.firstNode .Values.replicas -1 | int) -}}
{{- end -}}

{{/* The DNS name of the Service for clients. */}}
{{- define "muster.serviceHost" -}}
{{ include "muster.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The DNS name of a pod. Takes a list of the root context and the node id. */}}
{{- define "muster.podHost" -}}
{{- $root := first . -}}
{{- $name := include "muster.name" $root -}}
{{ $name }}-{{ last . }}.{{ $name }}-nodes.{{ $root.Release.Namespace }}.svc.{{ $root.Values.clusterDomain }}
{{- end -}}
