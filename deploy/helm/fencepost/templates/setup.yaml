{{- if .Values.setup }}
{{- $release := include "fencepost.name" . }}
{{- $name := print $release "-setup" }}
{{- $events := "pre-install,pre-upgrade" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
  {{- include "fencepost.hook" (list $events -2) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
  {{- include "fencepost.hook" (list $events -2) | nindent 2 }}
rules:
  # Kubernetes cannot limit this verb to names.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $release }}-identity, {{ $release }}-users]
    verbs: [get, update]
  - apiGroups: [""]
    resources: [persistentvolumeclaims, pods]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
  {{- include "fencepost.hook" (list $events -1) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
---
# It checks the settings, and creates the Secrets. They are no part of the release, so they outlive it as the volumes do.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "fencepost.metadata" (list . (print $name "-" (include "fencepost.revision" .))) | nindent 2 }}
  {{- include "fencepost.hook" (list $events 0) | nindent 2 }}
spec:
  ttlSecondsAfterFinished: 600
  backoffLimit: 3
  # A refusal is final.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes:
          operator: In
          values: [2]
  template:
    metadata:
      {{- include "fencepost.podMetadata" (dict "root" . "name" $name) | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      {{- include "fencepost.pod" . | nindent 6 }}
      containers:
        - name: setup
          {{- include "fencepost.smallContainer" . | nindent 10 }}
          args:
            - chart-setup
            - {{ $release }}
            {{- range include "fencepost.users" . | splitList " " | compact }}
            - --user={{ . }}
            {{- end }}
            {{- with .Values.cluster.id }}
            - -Xcluster.id={{ . }}
            {{- end }}
            {{- if .Values.cluster.zones }}
            - -Xbroker.rack=unknown
            {{- end }}
          env:
            {{- include "fencepost.podVariables" . | nindent 12 }}
            - name: KAFKA_NODE_ID
              value: "0"
            {{- include "fencepost.brokerVariables" . | nindent 12 }}
          {{- include "fencepost.mounts" (list "account" (and .Values.tls.secret "tls")) | nindent 10 }}
      {{- include "fencepost.volumes" (list . "account") | nindent 6 }}
        {{- with .Values.tls.secret }}
        # A missing Secret must give an error, and not a pod that waits.
        - name: tls
          secret:
            secretName: {{ quote . }}
            optional: true
        {{- end }}
{{- end }}
