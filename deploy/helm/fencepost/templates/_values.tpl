{{/*
Gives each absent value its default. Every template begins with this. Helm removes a key that has only comments below it, and under
`--reuse-values` it passes none of the values that are newer than the installed chart.
*/}}
{{- define "fencepost.completeValues" }}
  {{- $defaults := .Files.Get "files/defaults.yaml" | fromYaml }}
  {{- include "fencepost.dropNulls" .Values }}
  {{- /* Commenting the last peer out must not admit the whole namespace. */}}
  {{- if (.Values.networkPolicy).enabled }}
    {{- $_ := set $defaults "networkPolicy" (dict "clients" list "monitoring" list) }}
  {{- end }}
  {{- /* If Helm has merged these defaults, an absent key was removed on purpose. */}}
  {{- if hasKey (default dict .Values.podSecurityContext) "enabled" }}
    {{- $_ := unset $defaults "podSecurityContext" }}
  {{- end }}
  {{- include "fencepost.addDefaults" (list .Values $defaults) }}
{{- end }}

{{- define "fencepost.dropNulls" }}
  {{- range $key, $value := omit . "global" }}
    {{- if kindIs "invalid" $value }}
      {{- $_ := unset $ $key }}
    {{- else if kindIs "map" $value }}
      {{- include "fencepost.dropNulls" $value }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* Takes values and their defaults. Removed resources stay removed, because that is the way to have no limit. */}}
{{- define "fencepost.addDefaults" }}
  {{- $values := first . }}
  {{- range $key, $default := omit (last .) "resources" }}
    {{- if not (hasKey $values $key) }}
      {{- $_ := set $values $key $default }}
    {{- else if kindIs "map" $default }}
      {{- include "fencepost.addDefaults" (list (get $values $key) $default) }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* A quantity of Kubernetes as a plain number. */}}
{{- define "fencepost.quantity" }}
  {{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
  {{- $unit := regexFind "[A-Za-z]+$" (toString .) }}
  {{- mulf (toString . | trimSuffix $unit) (get $units $unit) }}
{{- end }}
