{{/* Not empty if OpenShift chooses the user and the group. */}}
{{- define "fencepost.isOpenShift" -}}
{{- $mode := dig "compatibility" "openshift" "adaptSecurityContext" "auto" (default dict .Values.global) -}}
{{ if or (eq $mode "force") (and (eq $mode "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}true{{ end }}
{{- end }}

{{/* OpenShift refuses the default id, and takes one from the namespace's range. */}}
{{- define "fencepost.podSecurityContext" }}
  {{- $context := .Values.podSecurityContext.enabled | ternary (omit .Values.podSecurityContext "enabled") dict }}
  {{- range list "runAsUser" "runAsGroup" "fsGroup" }}
    {{- if and (include "fencepost.isOpenShift" $) (eq (get $context . | int) 1000) }}
      {{- $_ := unset $context . }}
    {{- end }}
  {{- end }}
  {{- toYaml $context }}
{{- end }}

{{- define "fencepost.containerSecurityContext" }}
  {{- $context := dict "enabled" true "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
  {{- $context = mergeOverwrite $context (deepCopy .Values.securityContext) (deepCopy .Values.containerSecurityContext) }}
  {{- $context.enabled | ternary (omit $context "enabled") dict | toYaml }}
{{- end }}

{{/* Without an fsGroup, the files of a Secret belong to root and its group. */}}
{{- define "fencepost.secretMode" -}}
{{ if or (include "fencepost.isOpenShift" .) (hasKey (include "fencepost.podSecurityContext" . | fromYaml) "fsGroup") -}}
288 # 0440
{{- else -}}
292 # 0444
{{- end }}
{{- end }}
