{{/* The name with which the names of all objects begin. */}}
{{- define "fencepost.name" -}}
{{ .Release.Name }}{{ if not (contains "fencepost" .Release.Name) }}-fencepost{{ end }}
{{- end }}

{{/* The name of the brokers' Service and StatefulSet. */}}
{{- define "fencepost.brokers" -}}
{{ include "fencepost.name" . }}{{ if .Values.cluster.enabled }}-broker{{ end }}
{{- end }}

{{- define "fencepost.brokerCount" -}}
{{ ternary (int .Values.cluster.brokers) 1 .Values.cluster.enabled }}
{{- end }}

{{/* The name of an object. Takes the context and that name. Without a chosen namespace, `kubectl apply` may choose one. */}}
{{- define "fencepost.metadata" -}}
name: {{ last . }}
{{- with (first .).Release.Namespace }}
{{- if ne . "default" }}
namespace: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{/* A suffix for Jobs and Pods. They are immutable, so under `kubectl apply` other values need another name. */}}
{{- define "fencepost.revision" -}}
{{ list .Values .Chart.Version | toJson | sha256sum | trunc 6 }}
{{- end }}

{{/* The security protocol of clients. */}}
{{- define "fencepost.protocol" -}}
{{ if .Values.auth.enabled }}SASL_{{ end }}{{ if .Values.tls.secret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/*
Not empty if the nodes and tools use the release's own certificate. A cluster does so even if its clients need no login,
because a rolling update could not change the protocol between the nodes later.
*/}}
{{- define "fencepost.hasInternal" -}}
{{ if and .Values.setup (or .Values.cluster.enabled .Values.auth.enabled .Values.tls.secret) }}true{{ end }}
{{- end }}

{{- define "fencepost.users" -}}
{{ if .Values.auth.enabled }}{{ prepend .Values.auth.users "admin" | uniq | join " " }}{{ end }}
{{- end }}
