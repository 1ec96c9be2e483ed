{{- range $index, $address := .Values.external.addresses }}
{{- $pod := printf "%s-%d" (include "fencepost.brokers" $) $index }}
{{- $port := splitList ":" $address | last }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "fencepost.metadata" (list $ (print $pod "-external")) | nindent 2 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.external.type }}
  # A broker that is catching up on one partition may lead others.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: 9094
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
