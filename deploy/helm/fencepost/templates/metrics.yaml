{{- if .Values.metrics.operator }}
{{- $name := include "fencepost.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/part-of: {{ $name }}
  podMetricsEndpoints:
    - port: metrics
      # A pod's name survives a restart, and its address does not.
      relabelings:
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
