{{/*
Every cluster has three brokers, so their addresses are part of the pods, and a change of one starts a rollout. The addresses of further
brokers are in a ConfigMap, so that adding or removing such a broker restarts no other. This gives the entries of that ConfigMap.
*/}}
{{- define "fencepost.furtherAddresses" }}
  {{- $entries := dict }}
  {{- range $index, $address := .Values.external.addresses }}
    {{- if ge $index 3 }}
      {{- $_ := set $entries (print "EXTERNAL_ADDRESS_" $index) $address }}
    {{- end }}
  {{- end }}
  {{- toYaml $entries }}
{{- end }}

{{/* The last revision that has changed one of those entries. As an annotation of the pods, it starts the rollout for that change. */}}
{{- define "fencepost.addressRevision" }}
  {{- $name := include "fencepost.brokers" . }}
  {{- $stored := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-addresses")).data | default dict }}
  {{- $revision := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "metadata" "annotations" "fencepost/addresses" "" }}
  {{- range $key, $address := include "fencepost.furtherAddresses" . | fromYaml }}
    {{- if ne $address (get $stored $key | default $address) }}
      {{- $revision = $.Release.Revision }}
    {{- end }}
  {{- end }}
  {{- $revision }}
{{- end }}
