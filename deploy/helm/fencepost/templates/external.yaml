{{- include "fencepost.completeValues" . }}
{{- range $index, $address := .Values.external.addresses }}
{{- $pod := printf "%s-%d" (include "fencepost.brokers" $) $index }}
{{- $port := splitList ":" $address | last }}
{{- $annotations := $.Values.external.annotations }}
{{- with $.Values.external.loadBalancerAnnotations }}
{{- $annotations = merge dict (index . $index | default dict) $annotations }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "fencepost.metadata" (list $ (print $pod "-external") (dict "annotations" $annotations)) | nindent 2 }}
spec:
  type: {{ $.Values.external.type }}
  {{- with $.Values.external.loadBalancerIPs }}
  loadBalancerIP: {{ index . $index | quote }}
  {{- end }}
  {{- range $key, $value := pick $.Values.external "loadBalancerSourceRanges" "loadBalancerClass" "externalTrafficPolicy" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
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
{{- if and .Values.cluster.enabled .Values.external.addresses }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "fencepost.metadata" (list . (print (include "fencepost.brokers" .) "-addresses")) | nindent 2 }}
data:
  {{- include "fencepost.furtherAddresses" . | nindent 2 }}
{{- end }}
