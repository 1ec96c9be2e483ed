{{/* The claim of `tiering.store`, if it names one. */}}
{{- define "fencepost.tieringClaim" -}}
{{ if hasPrefix "pvc:" .Values.tiering.store }}{{ (urlParse .Values.tiering.store).host }}{{ end }}
{{- end }}

{{/* The controllers judge the settings of a tiered topic, and never reach the store. */}}
{{- define "fencepost.tieringSwitch" }}
{{- if .Values.tiering.store }}
remote.log.storage.system.enable: "true"
{{- end }}
{{- end }}

{{- define "fencepost.tieringSettings" }}
{{- include "fencepost.tieringSwitch" . }}
{{- with .Values.tiering.store }}
fencepost.remote.log.store: {{ regexReplaceAll "^pvc://[^/]+" . "/tiering" | quote }}
{{- end }}
{{- end }}

{{/* Takes two paths or stores. Not empty if the second is the first, or lies in it. */}}
{{- define "fencepost.encloses" -}}
{{ if hasPrefix (first . | clean | trimSuffix "/" | printf "%s/") (last . | clean | printf "%s/") }}true{{ end }}
{{- end }}

{{/* Fails for a `tiering.store` that cannot work. */}}
{{- define "fencepost.checkTiering" }}
  {{- $store := .Values.tiering.store }}
  {{- $claim := include "fencepost.tieringClaim" . }}
  {{- $volumes := concat .Values.volumes .Values.extraVolumes }}
  {{- range $section := list "backup" "restore" }}
    {{- $other := (get $.Values $section).store }}
    {{- if and $other (or (include "fencepost.encloses" (list $other $store)) (include "fencepost.encloses" (list $store $other))) }}
      {{- fail (printf "tiering.store needs a prefix or folder of its own, and overlaps %s.store" $section) }}
    {{- end }}
  {{- end }}

  {{- $holder := dict "mountPath" "" }}
  {{- range concat .Values.volumeMounts .Values.extraVolumeMounts }}
    {{- if and $claim (include "fencepost.encloses" (list "/tiering" .mountPath)) }}
      {{- fail "extraVolumeMounts: the chart mounts the claim of tiering.store at /tiering" }}
    {{- else if and (include "fencepost.encloses" (list .mountPath $store)) (gt (len .mountPath) (len $holder.mountPath)) }}
      {{- $holder = . }}
    {{- end }}
  {{- end }}
  {{- $isLasting := false }}
  {{- range $volumes }}
    {{- if and $claim (eq .name "tiering") }}
      {{- fail "extraVolumes: the name tiering is taken" }}
    {{- else if eq .name (get $holder "name") }}
      {{- $isLasting = not (pick . "emptyDir" "ephemeral" "configMap" "secret" "projected" "downwardAPI" "image" | or (eq (len .) 1)) }}
    {{- end }}
  {{- end }}
  {{- if and (hasPrefix "/" $store) (or (not $isLasting) $holder.readOnly $holder.subPathExpr) }}
    {{- fail (printf "tiering.store: %s must be on one of extraVolumeMounts that is writable, outlives a pod and is the same for all brokers; or else use s3:// or pvc://" $store) }}
  {{- end }}

  {{- /* A tool that only renders the templates finds nothing from here on. */}}
  {{- $stored := and $claim (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim).spec }}
  {{- if and $stored .Values.cluster.enabled (eq .Values.podAntiAffinityPreset "hard") (not (has "ReadWriteMany" $stored.accessModes)) }}
    {{- fail (printf "tiering.store: the brokers cannot share the claim %s, because it lacks the access mode ReadWriteMany" $claim) }}
  {{- end }}
  {{- /* The rollout would stop a broker, and could not start it again. */}}
  {{- if and .Release.IsUpgrade (not (include "fencepost.hasParent" .)) (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt") }}
    {{- range $kind, $name := dict "Secret" .Values.tiering.secret "ServiceAccount" .Values.tiering.serviceAccount "PersistentVolumeClaim" $claim }}
      {{- if and $name (not (lookup "v1" $kind $.Release.Namespace $name)) }}
        {{- fail (printf "tiering: the %s %s does not exist, and no broker starts without it" $kind $name) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
