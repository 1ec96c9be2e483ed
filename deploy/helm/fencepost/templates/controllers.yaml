{{- include "fencepost.completeValues" . }}
{{- if .Values.cluster.enabled }}
{{- $name := print (include "fencepost.name" .) "-controller" }}
{{- $identity := and .Values.setup "identity" }}
{{- /* A controller applies many of the brokers' settings, such as the defaults of topics, so it gets all but these. */}}
{{- $ofBrokers := `^(fencepost\.|listener\.name\.|ssl\.|sasl\.|max\.connection|broker\.rack|cordoned\.|initial\.broker\.)` }}
{{- /* A broker ignores these Java classes, and a controller would end because it lacks them. */}}
{{- $ofBrokers = print $ofBrokers `|\.(reporters|assignors)$|^(group|remote|replica)\..*\.class(\.|$)` }}
apiVersion: v1
kind: Service
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
spec:
  clusterIP: None
  # The controllers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: controller
      port: 9093
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "fencepost.metadata" (list . $name) | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ if .Values.restore.store }}0{{ else }}3{{ end }}
  # On an empty volume, the first pod waits for the others, to learn whether the cluster is new.
  podManagementPolicy: Parallel
  # Caches of DNS may have the old address of a pod for this long. Kubernetes waits only from 1.34 on.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      {{- include "fencepost.podMetadata" (dict "root" . "name" $name "main" "controller") | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: 30
      {{- include "fencepost.pod" (dict "root" . "spread" $name) | nindent 6 }}
      containers:
        - name: controller
          {{- include "fencepost.container" (dict "root" . "image" (include "fencepost.controllerImage" .) "resources" .Values.controller.resources) | nindent 10 }}
          # A restore or a rebuild leaves the metadata for a new quorum in the folder handover.
          command:
            - sh
            - -ec
            - |
              rm -f /tmp/voted
              data=/var/lib/kafka/data
              if [ -d $data/handover ] && [ ! -e $data/log/meta.properties ]; then set -- "$@" --from $data/handover; fi
              exec /usr/bin/fencepost "$@"
            - fencepost
          args: [controller]
          {{- include "fencepost.nodeEnvironment" (list .) | nindent 10 }}
            {{- include "fencepost.settingVariables" (dict "root" . "fixed" "fencepost.controllerSettings" "without" $ofBrokers) | nindent 12 }}
          ports:
            - name: controller
              containerPort: 9093
          # Evictions and rolling updates wait until this controller is a voter that has caught up. It then stays ready for a minute
          # through elections and slow answers, because Kubernetes may evict a pod that has just turned unready without asking the budget.
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - |
                  if said=`/usr/bin/fencepost controller --ready 2>&1`; then
                    case $said in *'it votes'*) date +%s > /tmp/voted; esac
                  else
                    echo "$said"
                    [ -s /tmp/voted ] && read -r voted < /tmp/voted && [ $((`date +%s` - voted)) -lt 60 ]
                  fi
            periodSeconds: 5
            timeoutSeconds: 20
            failureThreshold: 1
            successThreshold: 2
          {{- include "fencepost.mounts" (list . "data" "tmp" $identity) | nindent 10 }}
      initContainers:
        # A held pod waits here, with the controller's volume.
        - name: prepare
          {{- include "fencepost.container" (dict "root" . "resources" .Values.controller.resources) | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              {{- include "fencepost.prepare" . | nindent 14 }}
          env:
            {{- include "fencepost.podVariables" . | nindent 12 }}
          {{- include "fencepost.mounts" (list . "data" "hold") | nindent 10 }}
      {{- include "fencepost.volumes" (list . "tmp" "hold" $identity) | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- include "fencepost.claimAnnotations" (list . $name) }}
      spec:
        {{- include "fencepost.claim" .Values.controller.storage | nindent 8 }}
---
{{ include "fencepost.budget" (list . $name) }}
{{- end }}
