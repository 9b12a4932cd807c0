# A cluster of three or more nodes for Kubernetes 1.30 or newer. Build and push an image
# (deploy/Dockerfile). Copy this file with `kvorum docs deploy/kubernetes.yaml > kubernetes.yaml`,
# enter the name of your image at `image:`, and run:
#
#   kubectl create secret generic kvorum --from-literal=cluster=$(openssl rand -hex 32) \
#     --from-literal=password=$(openssl rand -hex 32)
#   kubectl apply -f kubernetes.yaml
#   kubectl rollout status statefulset kvorum
#   kubectl exec kvorum-0 -- kvorum status
#
# Clients in the same namespace use redis://kvorum:7001 and that password. The first three pods form
# the cluster; later pods join it. To add a node, run `kubectl scale statefulset kvorum --replicas=4`.
# Before you scale down, run `kubectl exec kvorum-0 -- kvorum leave kvorum-3 --wait` for the last
# pod. Update `replicas` below as well, because the next `kubectl apply` sets it.
#
# The chart in deploy/helm/kvorum creates the same objects, and adds TLS, zones and backups.

apiVersion: v1
kind: Service
metadata:
  name: kvorum
  labels: { app.kubernetes.io/name: kvorum }
spec:
  type: ClusterIP
  ipFamilyPolicy: PreferDualStack
  selector: { app.kubernetes.io/name: kvorum }
  ports:
    - { name: redis, port: 7001 }
    - { name: http, port: 8001 }
---
# Gives the nodes their DNS names, such as kvorum-0.kvorum-nodes.NAMESPACE.svc. The names must
# resolve before the pods are ready, because a node needs its peers to become ready.
apiVersion: v1
kind: Service
metadata:
  name: kvorum-nodes
  labels: { app.kubernetes.io/name: kvorum }
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kvorum }
  ports:
    - { name: redis, port: 7001 }
    - { name: http, port: 8001 }
    - { name: peer, port: 9001 }
    - { name: replica, port: 11001 }
    - { name: sentinel, port: 10001 }
    - { name: metrics, port: 9101 }
---
# Two of a key's three replicas must stay available.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvorum
  labels: { app.kubernetes.io/name: kvorum }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app.kubernetes.io/name: kvorum } }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kvorum
  labels: { app.kubernetes.io/name: kvorum }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvorum
  labels: { app.kubernetes.io/name: kvorum }
spec:
  serviceName: kvorum-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app.kubernetes.io/name: kvorum } }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kvorum }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9101"
    spec:
      serviceAccountName: kvorum
      # Only deploy/kubernetes-scaling.yaml gives the token any rights.
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Spread the pods, and so the replicas of a key, over machines and zones. With more than three
      # nodes, two replicas of a key may share a zone unless each node knows its zone:
      # docs/operating/kubernetes.md#machines-and-zones
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app.kubernetes.io/name: kvorum } }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector: { matchLabels: { app.kubernetes.io/name: kvorum } }
      terminationGracePeriodSeconds: 120
      containers:
        - name: kvorum
          image: kvorum
          imagePullPolicy: IfNotPresent
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: POD_UID, valueFrom: { fieldRef: { fieldPath: metadata.uid } } }
            - { name: KVORUM_NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: KVORUM_HOST, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - name: KVORUM_CLUSTER
              value: kvorum-0=kvorum-0.kvorum-nodes.$(POD_NAMESPACE).svc:7001,kvorum-1=kvorum-1.kvorum-nodes.$(POD_NAMESPACE).svc:7001,kvorum-2=kvorum-2.kvorum-nodes.$(POD_NAMESPACE).svc:7001
            - { name: KVORUM_JOIN, value: "kvorum.$(POD_NAMESPACE).svc:8001" }
            - { name: KVORUM_ADVERTISE, value: $(KVORUM_NODE_ID).kvorum-nodes.$(POD_NAMESPACE).svc }
            # The wildcard [::] accepts IPv6 and IPv4.
            - { name: KVORUM_HTTP, value: "[::]:8001" }
            - { name: KVORUM_LISTEN, value: "[::]:7001" }
            - { name: KVORUM_METRICS_LISTEN, value: "[::]:9101" }
            - { name: KVORUM_PEER, value: "[::]:9001" }
            - {
                name: KVORUM_HTTP_NAMES,
                value: "kvorum.$(POD_NAMESPACE),*.svc,*.svc.cluster.local",
              }
            - { name: KVORUM_CLUSTER_SECRET_FILE, value: /run/secrets/kvorum/cluster }
            - { name: KVORUM_PASSWORD_FILE, value: /run/secrets/kvorum/password }
            - { name: KVORUM_MEMORY, value: 1gb }
          envFrom:
            # Defined by deploy/kubernetes-scaling.yaml, if that file is applied.
            - configMapRef: { name: kvorum-scaling, optional: true }
          ports:
            - { name: redis, containerPort: 7001 }
            - { name: http, containerPort: 8001 }
            - { name: peer, containerPort: 9001 }
            - { name: replica, containerPort: 11001 }
            - { name: sentinel, containerPort: 10001 }
            - { name: metrics, containerPort: 9101 }
          # KVORUM_MEMORY, 300 MB for the process, and room for connections and the page cache.
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # With TLS, the three probes need the scheme HTTPS.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTP }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTP }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            # Wait until new connections go elsewhere and it is safe to stop this node.
            preStop:
              exec:
                command: [sh, -c, 'sleep 5; kvorum safe-to-stop "$KVORUM_NODE_ID" --wait']
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /run/secrets/kvorum, readOnly: true }
      volumes:
        - name: secrets
          secret:
            secretName: kvorum
            defaultMode: 288 # 0440
            items:
              - { key: password, path: password }
              - { key: cluster, path: cluster }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 50Gi } }
