# Points the services and the exporter at the servers of ../cluster/. A pod reads this when it starts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-broker
  labels: { app.kubernetes.io/name: shop-broker, app.kubernetes.io/part-of: ticket-shop }
data:
  NATS_URL: nats://nats-streaming-cluster-0.nats-streaming-cluster:4222,nats://nats-streaming-cluster-1.nats-streaming-cluster:4222,nats://nats-streaming-cluster-2.nats-streaming-cluster:4222
  NATS_MONITORING_URL: http://nats-streaming-cluster-0.nats-streaming-cluster:8222,http://nats-streaming-cluster-1.nats-streaming-cluster:8222,http://nats-streaming-cluster-2.nats-streaming-cluster:8222
