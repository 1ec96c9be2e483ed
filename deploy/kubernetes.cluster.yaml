# Three Fencepost brokers under three controllers of Apache Kafka, for Kubernetes 1.28 or later with at least three nodes.
# Build the images as deploy/Dockerfile and deploy/Dockerfile.controller say, push them to your registry, and put their names below.
#
# kubectl apply --filename deploy/kubernetes.cluster.yaml
#
# Pods in the namespace connect to fencepost-broker:9092. There is no TLS and no login: every pod that can reach these ports has all
# rights. See `fencepost help clusters`.
#
# The tests run these pods as local processes. No Kubernetes has run this file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: fencepost-cluster
data:
  # Give each cluster an id of its own before its first start.
  CLUSTER_ID: FGZlbmNlcG9zdC1rdWJlMQ
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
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
  name: fencepost-controller
spec:
  serviceName: fencepost-controller
  replicas: 3
  # On an empty volume, the first pod waits for the others, to learn whether the cluster is new.
  podManagementPolicy: Parallel
  # A ready pod may still be catching up, so a rolling update waits before it takes the next.
  minReadySeconds: 60
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-controller
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fencepost-controller
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A service called kafka would add variables that look like settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: fencepost-controller
      containers:
        - name: controller
          image: fencepost-controller
          imagePullPolicy: IfNotPresent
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
            - name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: >-
                fencepost-controller-0.fencepost-controller.$(POD_NAMESPACE).svc:9093,
                fencepost-controller-1.fencepost-controller.$(POD_NAMESPACE).svc:9093,
                fencepost-controller-2.fencepost-controller.$(POD_NAMESPACE).svc:9093
            - name: KAFKA_LISTENERS
              value: CONTROLLER://:9093
            # This name survives a restart, and the pod's address does not.
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CONTROLLER://$(POD_NAME).fencepost-controller.$(POD_NAMESPACE).svc:9093
            # Below the volume's root, which belongs to root and may hold lost+found.
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data/log
          ports:
            - name: controller
              containerPort: 9093
          readinessProbe:
            tcpSocket:
              port: controller
            periodSeconds: 5
          # For a heap of 128 MB. KAFKA_HEAP_OPTS sets another.
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 5Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fencepost-controller
spec:
  # Two of three are a majority.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-controller
---
apiVersion: v1
kind: Service
metadata:
  name: fencepost-broker
spec:
  clusterIP: None
  # A broker with a full disk is not ready, and must still be reachable to have a topic deleted.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: fencepost-broker
  ports:
    - name: kafka
      port: 9092
    - name: admin
      port: 9644
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fencepost-broker
spec:
  serviceName: fencepost-broker
  replicas: 3
  # After an outage of all pods, the first may need the others to become ready.
  podManagementPolicy: Parallel
  # A ready pod may still be catching up, so a rolling update waits before it takes the next.
  minReadySeconds: 60
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-broker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fencepost-broker
    spec:
      # A clean shutdown may take 25 s.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A service called kafka would add variables that look like settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # A broker whose files were touched does not count as intact after a crash.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: fencepost-broker
      containers:
        - name: broker
          image: fencepost
          imagePullPolicy: IfNotPresent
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
            - name: KAFKA_PROCESS_ROLES
              value: broker
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # The controllers may be waiting for their volumes or their image.
            - name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS
              value: "600000"
            - name: KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: >-
                fencepost-controller-0.fencepost-controller.$(POD_NAMESPACE).svc:9093,
                fencepost-controller-1.fencepost-controller.$(POD_NAMESPACE).svc:9093,
                fencepost-controller-2.fencepost-controller.$(POD_NAMESPACE).svc:9093
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092
            # This name survives a restart, and the pod's address does not.
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD_NAME).fencepost-broker.$(POD_NAMESPACE).svc:9092
            - name: KAFKA_FENCEPOST_ADMIN_LISTENER
              value: ":9644"
            # Below the volume's root, which belongs to root and may hold lost+found.
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data/log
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
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
          # The page cache counts towards the limit on memory, and serves most reads.
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fencepost-broker
spec:
  # Two of three replicas must be in sync.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost-broker
