# Points the services and the exporter at the servers of ../jetstream/. A pod reads this when it starts.
# It is apart from those servers, because a migration starts them while the services must stay on STAN.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-broker
  labels: { app.kubernetes.io/name: shop-broker, app.kubernetes.io/part-of: ticket-shop }
data:
  NATS_DRIVER: jetstream
  NATS_URL: nats://nats-0.nats:4222,nats://nats-1.nats:4222,nats://nats-2.nats:4222
  NATS_MONITORING_URL: http://nats-0.nats:8222,http://nats-1.nats:8222,http://nats-2.nats:8222
