{{/* Not empty if the release runs a backup. */}}
{{- define "fencepost.hasBackup" -}}
{{ if and .Values.backup.store (not .Values.restore.store) }}true{{ end }}
{{- end }}

{{/* A store as its pod sees it. */}}
{{- define "fencepost.store" -}}
{{ regexReplaceAll "^pvc://[^/]+" . "/store" | quote }}
{{- end }}

{{/* Takes the context and the name of an option. Gives its value in `backup.options`, if any. */}}
{{- define "fencepost.backupOption" -}}
{{- $start := printf `(?m)^%s[=\n]` (last .) -}}
{{ regexReplaceAll $start (join "\n" (first .).Values.backup.options | regexFind (print $start ".*")) "" }}
{{- end }}

{{/* The --metrics of `backup.options`, unless `metrics.enabled` overrides it. */}}
{{- define "fencepost.backupAddress" -}}
{{ if not .Values.metrics.enabled }}{{ include "fencepost.backupOption" (list . "--metrics") }}{{ end }}
{{- end }}

{{- define "fencepost.backupPort" -}}
{{ include "fencepost.backupAddress" . | splitList ":" | last | default "9404" }}
{{- end }}

{{/* The age in seconds at which the last point counts as stale: two intervals, and at least two minutes. */}}
{{- define "fencepost.pointAgeMax" }}
  {{- $units := dict "s" 1 "m" 60 "h" 3600 "d" 86400 "w" 604800 }}
  {{- $seconds := 0.0 }}
  {{- range regexFindAll `[\d.]+[a-z]*` (include "fencepost.backupOption" (list . "--every") | nospace | lower) -1 }}
    {{- $unit := regexFind "[a-z]+" . }}
    {{- $factor := regexMatch "^(ms|mil|$)" $unit | ternary 0.001 (get $units (trunc 1 $unit)) }}
    {{- $seconds = mulf (trimSuffix $unit .) $factor | addf $seconds }}
  {{- end }}
  {{- mulf $seconds 2 | max 120 }}
{{- end }}

{{/* Takes the context and the backup's host. Gives a command that succeeds while the backup has a recent point. */}}
{{- define "fencepost.hasRecentPoint" -}}
wget -q -Y off -O - http://{{ last . }}:{{ include "fencepost.backupPort" (first .) }}/metrics |
  awk '$1 == "fencepost_backup_point_age_seconds" && $2 <= {{ include "fencepost.pointAgeMax" (first .) }} { found = 1 } END { exit !found }'
{{- end }}
