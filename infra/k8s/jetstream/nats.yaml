# Three JetStream servers, which survive the loss of one. Clients list all three:
#   nats://nats-0.nats:4222,nats://nats-1.nats:4222,nats://nats-2.nats:4222
apiVersion: v1
kind: ConfigMap
metadata:
  name: nats
  labels: { app.kubernetes.io/name: nats, app.kubernetes.io/part-of: ticket-shop }
data:
  nats.conf: |
    # One of three JetStream servers. SERVER_NAME is nats-0, nats-1 or nats-2.
    # Compose reads infra/nats/nats.conf. Kubernetes reads a copy without sync_interval in infra/k8s/jetstream/nats.yaml.
    server_name: $SERVER_NAME
    port: 4222
    http_port: 8222
    pid_file: /data/nats.pid

    jetstream {
      store_dir: /data
      # Below the size of the volume, which also holds the Raft logs.
      max_file_store: 8GB
      # A stream in memory could exceed the container's limit.
      max_memory_store: 0
      # Needed if one power failure can hit all three servers, as in Compose; every publish then waits for the disks.
      # sync_interval: always
    }

    cluster {
      name: nats
      port: 6222
      routes: [nats://nats-0.nats:6222, nats://nats-1.nats:6222, nats://nats-2.nats:6222]
      # Clients list the servers' names, whereas advertised addresses would be outdated after a restart.
      no_advertise: true
    }

    # In lame duck mode, a server hands its streams to new leaders, and then closes its clients one by one.
    lame_duck_grace_period: 10s
    lame_duck_duration: 30s
---
apiVersion: v1
kind: Service
metadata:
  name: nats
  labels: { app.kubernetes.io/name: nats, app.kubernetes.io/part-of: ticket-shop }
spec:
  # Headless, so that each server has its own DNS name. The names must resolve before the pods are ready, since the
  # start needs a quorum.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: nats }
  ports:
    - { name: client, port: 4222, targetPort: client }
    - { name: routes, port: 6222, targetPort: routes }
    - { name: monitoring, port: 8222, targetPort: monitoring }
---
# A node drain may evict one server at a time: a stream needs two of three.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: nats
  labels: { app.kubernetes.io/name: nats, app.kubernetes.io/part-of: ticket-shop }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: nats }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nats
  labels: { app.kubernetes.io/name: nats, app.kubernetes.io/part-of: ticket-shop }
spec:
  serviceName: nats
  replicas: 3
  # Start all three at once, since a single server never becomes ready. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: nats }
  template:
    metadata:
      labels: { app.kubernetes.io/name: nats, app.kubernetes.io/part-of: ticket-shop }
    spec:
      automountServiceAccountToken: false
      # Above lame_duck_duration.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          # Two servers on one node would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: nats }
      containers:
        - name: nats
          image: nats:2.15.4-alpine
          args: [--config, /etc/nats/nats.conf]
          env:
            - name: SERVER_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Below the memory limit, which Go does not see.
            - { name: GOMEMLIMIT, value: 800MiB }
          ports:
            - { name: client, containerPort: 4222 }
            - { name: routes, containerPort: 6222 }
            - { name: monitoring, containerPort: 8222 }
          # Passes once every stream on this server has caught up, so an update waits before it stops the next one.
          startupProbe:
            httpGet: { path: /healthz, port: monitoring }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 180
          # The other probes ignore streams: an election is no reason to restart a server.
          readinessProbe:
            httpGet: { path: '/healthz?js-server-only=true', port: monitoring }
            periodSeconds: 10
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: '/healthz?js-enabled-only=true', port: monitoring }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Starts lame duck mode, in which the server ignores the SIGTERM that follows.
            preStop: { exec: { command: [nats-server, --signal, ldm=/data/nats.pid] } }
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/nats, readOnly: true }
            - { name: data, mountPath: /data }
      volumes:
        - { name: config, configMap: { name: nats } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
