{{- include "fencepost.completeValues" . }}
{{- if .Values.networkPolicy.enabled }}
{{- $name := include "fencepost.name" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/part-of: {{ $name }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/part-of: {{ $name }}
    {{- /* A rule with an empty list of peers would admit everybody. */}}
    {{- with .Values.networkPolicy.clients }}
    - ports: [{port: 9092}, {port: 9644}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: 9404}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- if .Values.external.addresses }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
