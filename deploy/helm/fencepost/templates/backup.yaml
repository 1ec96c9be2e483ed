{{- if and .Values.backup.store (not .Values.restore.store) }}
{{- $name := print (include "fencepost.name" .) "-backup" }}
{{- $files := list (and (include "fencepost.hasInternal" .) "identity") (and (hasPrefix "pvc:" .Values.backup.store) "store") "tmp" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
spec:
  replicas: 1
  # A store has one writer.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      {{- include "fencepost.podMetadata" (dict "root" . "name" $name "main" "backup") | nindent 6 }}
    spec:
      {{- include "fencepost.pod" . | nindent 6 }}
      {{- with .Values.backup.serviceAccount }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "fencepost.container" (dict "image" .Values.image "resources" .Values.backup.resources) | nindent 10 }}
          args:
            - backup
            - run
            - {{ include "fencepost.store" .Values.backup.store }}
            - --keep={{ .Values.backup.keep }}
            {{- range .Values.backup.options }}
            - {{ quote . }}
            {{- end }}
          {{- if .Values.metrics.enabled }}
            - --metrics=0.0.0.0:9404
          ports:
            - name: metrics
              containerPort: 9404
          {{- end }}
          {{- with .Values.backup.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          env:
            {{- include "fencepost.podVariables" . | nindent 12 }}
            {{- include "fencepost.clientVariable" . | nindent 12 }}
            # A restarted container must still know that the store has had points.
            - name: XDG_STATE_HOME
              value: /tmp
          {{- include "fencepost.mounts" $files | nindent 10 }}
      {{- include "fencepost.volumes" (prepend $files .) | nindent 6 }}
{{- end }}
