{{- include "fencepost.completeValues" . }}
{{- if .Values.cluster.zones }}
{{- $name := include "fencepost.brokers" . }}
{{- $role := printf "%s:%s" .Release.Namespace $name }}
# A pod cannot see the labels of its node. Only the init container gets this account's token, to read the zone.
{{- if not .Values.tiering.serviceAccount }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- include "fencepost.metadata" (list . $role (dict "isClusterWide" true)) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  {{- include "fencepost.metadata" (list . $role (dict "isClusterWide" true)) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ .Values.tiering.serviceAccount | default $name | quote }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
