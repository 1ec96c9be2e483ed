# Three Fencepost brokers under three controllers of Apache Kafka, for Kubernetes 1.28 or later with at least three nodes.
# Build the images as deploy/Dockerfile and deploy/Dockerfile.controller say, push them to your registry, and put their names below.
#
# kubectl apply --filename deploy/kubernetes.cluster.yaml
#
# Pods in the namespace connect to fencepost-broker:9092.
# There is no TLS and no login: every pod that can reach these ports has all rights. The chart has both; see docs/kubernetes.md.
#
# deploy/helm/generate.py writes this file from the Helm chart.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fencepost-broker
spec:
  # Writes need two of three replicas, and the quorum two of three voters.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-broker
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fencepost-controller
spec:
  # Writes need two of three replicas, and the quorum two of three voters.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-controller
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: fencepost-cluster
data:
  # Give each cluster an id of its own before its first start, and keep it from then on.
  CLUSTER_ID: FGZlbmNlcG9zdC1rdWJlMQ
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
---
apiVersion: v1
kind: Service
metadata:
  name: fencepost-broker
spec:
  clusterIP: None
  # A broker that is catching up or has a full disk is not ready, and clients must still reach it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: fencepost-broker
  ports:
    - name: kafka
      port: 9092
    - name: admin
      port: 9644
---
apiVersion: v1
kind: Service
metadata:
  name: fencepost-controller
spec:
  clusterIP: None
  # The controllers must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: fencepost-controller
  ports:
    - name: controller
      port: 9093
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fencepost-broker
spec:
  serviceName: fencepost-broker
  replicas: 3
  # Under the other policy, a pod that is not ready blocks all others, and is never replaced by a corrected one.
  podManagementPolicy: Parallel
  # Caches of DNS may have the old address of a pod for this long. Kubernetes waits only from 1.34 on.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-broker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fencepost-broker
        app.kubernetes.io/part-of: fencepost
      annotations:
        kubectl.kubernetes.io/default-container: broker
    spec:
      # A clean shutdown may take 25 s.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A service called kafka would add variables that look like settings.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: fencepost-broker
            topologyKey: kubernetes.io/hostname
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: broker
          image: fencepost
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args: [serve]
          envFrom:
            - configMapRef:
                name: fencepost-cluster
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "PLAINTEXT://$(POD_NAME).fencepost-broker.$(POD_NAMESPACE).svc:9092"
            - name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: "fencepost-controller-0.fencepost-controller.$(POD_NAMESPACE).svc:9093,fencepost-controller-1.fencepost-controller.$(POD_NAMESPACE).svc:9093,fencepost-controller-2.fencepost-controller.$(POD_NAMESPACE).svc:9093"
            - name: KAFKA_FENCEPOST_ADMIN_LISTENER
              value: ":9644"
            - name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS
              value: "600000"
            - name: KAFKA_LISTENERS
              value: "PLAINTEXT://:9092"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/kafka/data/log"
            - name: KAFKA_PROCESS_ROLES
              value: "broker"
          ports:
            - name: kafka
              containerPort: 9092
            - name: admin
              containerPort: 9644
          # Allows half an hour for the recovery after a crash.
          startupProbe:
            httpGet:
              path: /startupz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # Evictions and rolling updates wait until this broker is in sync again.
          readinessProbe:
            httpGet:
              path: /insyncz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
            successThreshold: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
      initContainers:
        # A held pod waits here, with the broker's volume and settings, for commands that need a stopped broker.
        - name: prepare
          image: fencepost
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command:
            - sh
            - -ec
            - |
              is_held() { [ -e /etc/fencepost/hold/all ] || [ -e "/etc/fencepost/hold/$POD_NAME" ]; }
              if is_held; then echo 'The ConfigMap fencepost-hold holds this pod.'; fi
              while is_held; do sleep 1; done
          envFrom:
            - configMapRef:
                name: fencepost-cluster
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "PLAINTEXT://$(POD_NAME).fencepost-broker.$(POD_NAMESPACE).svc:9092"
            - name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: "fencepost-controller-0.fencepost-controller.$(POD_NAMESPACE).svc:9093,fencepost-controller-1.fencepost-controller.$(POD_NAMESPACE).svc:9093,fencepost-controller-2.fencepost-controller.$(POD_NAMESPACE).svc:9093"
            - name: KAFKA_FENCEPOST_ADMIN_LISTENER
              value: ":9644"
            - name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS
              value: "600000"
            - name: KAFKA_LISTENERS
              value: "PLAINTEXT://:9092"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/kafka/data/log"
            - name: KAFKA_PROCESS_ROLES
              value: "broker"
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
            - name: hold
              mountPath: /etc/fencepost/hold
      volumes:
        - name: hold
          configMap:
            name: fencepost-hold
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fencepost-controller
spec:
  serviceName: fencepost-controller
  replicas: 3
  # On an empty volume, the first pod waits for the others, to learn whether the cluster is new.
  podManagementPolicy: Parallel
  # Caches of DNS may have the old address of a pod for this long. Kubernetes waits only from 1.34 on.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-controller
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fencepost-controller
        app.kubernetes.io/part-of: fencepost
      annotations:
        kubectl.kubernetes.io/default-container: controller
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A service called kafka would add variables that look like settings.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: fencepost-controller
            topologyKey: kubernetes.io/hostname
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: controller
          image: fencepost-controller
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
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
          envFrom:
            - configMapRef:
                name: fencepost-cluster
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "CONTROLLER://$(POD_NAME).fencepost-controller.$(POD_NAMESPACE).svc:9093"
            - name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: "fencepost-controller-0.fencepost-controller.$(POD_NAMESPACE).svc:9093,fencepost-controller-1.fencepost-controller.$(POD_NAMESPACE).svc:9093,fencepost-controller-2.fencepost-controller.$(POD_NAMESPACE).svc:9093"
            - name: KAFKA_LISTENERS
              value: "CONTROLLER://:9093"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/kafka/data/log"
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
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
            - name: tmp
              mountPath: /tmp
      initContainers:
        # A held pod waits here, with the controller's volume.
        - name: prepare
          image: fencepost
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command:
            - sh
            - -ec
            - |
              is_held() { [ -e /etc/fencepost/hold/all ] || [ -e "/etc/fencepost/hold/$POD_NAME" ]; }
              if is_held; then echo 'The ConfigMap fencepost-hold holds this pod.'; fi
              while is_held; do sleep 1; done
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
            - name: hold
              mountPath: /etc/fencepost/hold
      volumes:
        - name: tmp
          emptyDir: {}
        - name: hold
          configMap:
            name: fencepost-hold
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 5Gi
