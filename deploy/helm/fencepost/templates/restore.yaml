{{- include "fencepost.completeValues" . }}
{{- if .Values.restore.store }}
{{- $name := print (include "fencepost.name" .) "-restore" }}
{{- $store := and (hasPrefix "pvc:" .Values.restore.store) "store" }}
{{- $claims := dict "data" (printf "data-%s-0" (include "fencepost.brokers" .)) }}
{{- if .Values.cluster.enabled }}
{{- $_ := set $claims "controller" (printf "data-%s-controller-0" (include "fencepost.name" .)) }}
{{- end }}
{{- /* A restore writes a standalone node, which has one replica and here no listener. */}}
{{- $unused := `^(listener\.name\.|ssl\.|sasl\.)|replication\.factor$|min\.isr$|^min\.insync\.replicas$` }}
{{- $kept := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{- range $volume, $claim := $claims }}
# The first pod of the StatefulSet takes this claim over.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- $labels := dict "app.kubernetes.io/name" ($claim | trimPrefix "data-" | trimSuffix "-0") }}
  {{- include "fencepost.metadata" (list $ $claim (dict "labels" $labels "annotations" $kept)) | nindent 2 }}
spec:
  {{- include "fencepost.claim" (eq $volume "data" | ternary $.Values.storage $.Values.controller.storage) | nindent 2 }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "fencepost.metadata" (list . (print $name "-" (include "fencepost.revision" .))) | nindent 2 }}
spec:
  backoffLimit: 2
  template:
    metadata:
      {{- include "fencepost.podMetadata" (dict "root" . "name" $name) | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "fencepost.pod" (dict "root" .) | nindent 6 }}
      {{- with .Values.backup.serviceAccount }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: restore
          {{- include "fencepost.container" (dict "root" . "resources" .Values.resources) | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              # No node starts on a volume with the file `restoring`, so all that such a volume holds is from an unfinished restore.
              volumes='{{ if .Values.cluster.enabled }}/controller {{ end }}/var/lib/kafka/data'
              for volume in $volumes; do
                if [ -e $volume/log ] && [ ! -e $volume/restoring ]; then echo 'restore.store needs empty volumes, and these have data.'; exit 1; fi
              done
              for volume in $volumes; do
                touch $volume/restoring
                # The command continues a restore that it has not finished.
                if [ ! -d $volume/log/fencepost.unfinished.restore ]; then rm -rf $volume/log; fi
                rm -rf $volume/handover
                sync -f $volume
              done
              fencepost backup restore "$@"
              {{- if .Values.cluster.enabled }}
              # Only the saved metadata is used, so the settings and these addresses do not matter.
              said=`env -i /usr/bin/fencepost cluster grow --data /var/lib/kafka/data/log -X node.id=0 --out /controller/handover \
                --controllers a:9093 --brokers a:9092,b:9092,c:9092 2>&1` || { echo "$said"; exit 1; }
              rm /controller/handover/*-*.properties
              {{- end }}
              for volume in $volumes; do sync -f $volume; rm $volume/restoring; sync -f $volume; done
            - restore
          args:
            - {{ include "fencepost.store" .Values.restore.store }}
            {{- range .Values.restore.options }}
            - {{ quote . }}
            {{- end }}
          {{- with .Values.backup.secret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          {{- include "fencepost.nodeEnvironment" (list .) | nindent 10 }}
            {{- if .Values.cluster.enabled }}
            - name: KAFKA_NODE_ID
              value: "0"
            {{- end }}
            {{- include "fencepost.settingVariables" (dict "root" . "fixed" "fencepost.restoreSettings" "without" $unused) | nindent 12 }}
          {{- include "fencepost.mounts" (concat (list . $store) (keys $claims | sortAlpha)) | nindent 10 }}
      {{- include "fencepost.volumes" (list . $store) | nindent 6 }}
        {{- range $volume, $claim := $claims }}
        - name: {{ $volume }}
          persistentVolumeClaim:
            claimName: {{ $claim }}
        {{- end }}
{{- end }}
