# The copy step of docs/stan/migrating-to-jetstream.md. Delete it after "migrate finish". A restarted pod resumes where the
# last one stopped.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: migrate-copy
  labels: { app.kubernetes.io/name: migrate-copy, app.kubernetes.io/part-of: ticket-shop }
spec:
  replicas: 1
  # Only one copier can run at a time.
  strategy: { type: Recreate }
  selector:
    matchLabels: { app.kubernetes.io/name: migrate-copy }
  template:
    metadata:
      labels: { app.kubernetes.io/name: migrate-copy, app.kubernetes.io/part-of: ticket-shop }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: migrate-copy
          # Or the image of one of your services, with args: [node_modules/nestjs-stan/bin/nestjs-stan.js, migrate, copy]
          image: nestjs-stan-sample:4.0.0
          args: [dist/lib/cli/main.js, migrate, copy]
          # From a Raft cluster, use the two lists of URLs in ../broker/stan-cluster.yaml.
          env:
            - { name: NATS_URL, value: 'nats://nats-streaming:4222' }
            - { name: NATS_CLUSTER_ID, value: ticketing }
            - { name: NATS_MONITORING_URL, value: 'http://nats-streaming:8222' }
            - { name: NATS_TO_URL, value: 'nats://nats:4222' }
          resources:
            requests: { cpu: 250m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
