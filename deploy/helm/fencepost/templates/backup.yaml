{{- include "fencepost.completeValues" . }}
{{- if include "fencepost.hasBackup" . }}
{{- $name := print (include "fencepost.name" .) "-backup" }}
{{- $files := list (and (include "fencepost.hasInternal" .) "identity") (and (hasPrefix "pvc:" .Values.backup.store) "store") "tmp" }}
{{- $ownAddress := include "fencepost.backupAddress" . }}
# The test of the release finds the backup here, once it is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: metrics
      port: {{ include "fencepost.backupPort" . }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
spec:
  replicas: 1
  # The first point of a new store copies all records.
  progressDeadlineSeconds: 86400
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
      {{- include "fencepost.pod" (dict "root" .) | nindent 6 }}
      {{- with .Values.backup.serviceAccount }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "fencepost.container" (dict "root" . "resources" .Values.backup.resources) | nindent 10 }}
          {{- if not $ownAddress }}
          # The IPv6 wildcard takes both families, but not every kernel has IPv6.
          command:
            - sh
            - -ec
            - |
              if [ -e /proc/net/if_inet6 ]; then any='[::]'; else any=0.0.0.0; fi
              exec /usr/bin/fencepost "$@" "--metrics=$any:9404"
            - fencepost
          {{- end }}
          args:
            - backup
            - run
            - {{ include "fencepost.store" .Values.backup.store }}
            - --keep={{ .Values.backup.keep }}
            {{- range .Values.backup.options }}
            - {{ quote . }}
            {{- end }}
          {{- if .Values.metrics.enabled }}
          ports:
            - name: metrics
              containerPort: {{ include "fencepost.backupPort" . }}
          {{- end }}
          # The backup writes this file once it has checked the store. Before that, the age may be that of another cluster's point.
          readinessProbe:
            exec:
              command:
                - sh
                - -ec
                - |
                  [ -e /tmp/fencepost/store-* ] || { echo 'The backup has written no point. Its log says why.'; exit 1; }
                  {{- include "fencepost.hasRecentPoint" (list . (regexReplaceAll `:\d+$` $ownAddress "" | default "127.0.0.1")) | nindent 18 }}
            periodSeconds: 10
            timeoutSeconds: 10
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
          {{- include "fencepost.mounts" (prepend $files .) | nindent 10 }}
      {{- include "fencepost.volumes" (prepend $files .) | nindent 6 }}
{{- end }}
