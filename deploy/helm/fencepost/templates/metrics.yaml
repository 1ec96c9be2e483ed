{{- include "fencepost.completeValues" . }}
{{- if .Values.metrics.operator }}
{{- $name := include "fencepost.name" . }}
{{- $job := print .Release.Namespace "/" $name }}
{{- $metadata := include "fencepost.metadata" (list . $name (dict "labels" .Values.metrics.labels)) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/part-of: {{ $name }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # A pod's name survives a restart, and its address does not.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
        # The release's rules select by this label.
        - action: replace
          targetLabel: job
          replacement: {{ $job }}
        # Strimzi's dashboard and alerts select by these. As labels of the pods, they would also concern its operator.
        {{- range $label, $value := dict "strimzi_io_cluster" $name "strimzi_io_name" (print $name "-kafka") "strimzi_io_kind" "Kafka" "kubernetes_pod_name" "$1" }}
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_container_name, __meta_kubernetes_pod_name]
          regex: broker;(.+)
          targetLabel: {{ $label }}
          replacement: {{ quote $value }}
        {{- end }}
      # That dashboard looks for the open files in a container of this name.
      metricRelabelings:
        - action: replace
          sourceLabels: [__name__]
          regex: process_(open|max)_fds
          targetLabel: container
          replacement: kafka
---
{{- $isStale := printf "fencepost_backup_point_age_seconds{job=%q} > " $job }}
{{- $text := .Files.Get "files/alerts.yml" | replace `job="RELEASE"` (printf "job=%q" $job) }}
{{- $alerts := $text | replace (print $isStale 120) (print $isStale (include "fencepost.pointAgeMax" .)) | fromYaml }}
{{- /* A pod that has never started is no target, so only the values tell that it is missing. */}}
{{- $isMissing := dict
  "FencepostBrokerDown" (printf "(count(fencepost_ready{job=%q}) or vector(0)) < %s" $job (include "fencepost.brokerCount" .))
  "FencepostBackupStale" (printf "absent(fencepost_backup_point_age_seconds{job=%q})" $job) }}
{{- range $group := $alerts.groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- with get $isMissing $rule.alert }}
      {{- $_ := set $rule "expr" (printf "%s\nor on () (%s)" (trim $rule.expr) .) }}
    {{- end }}
    {{- /* Alertmanager routes by these labels, which a count would lack. */}}
    {{- $_ := merge $rule.labels (dict "job" $job "namespace" $.Release.Namespace) }}
    {{- if or (include "fencepost.hasBackup" $) (not (hasPrefix "FencepostBackup" $rule.alert)) }}
      {{- $rules = append $rules $rule }}
    {{- end }}
  {{- end }}
  {{- $_ := set $group "rules" $rules }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- $metadata | nindent 2 }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
