# Three NATS servers and three nodes of Streamkeeper, for a look at a cluster on one machine. docs/operations/cluster.md says how to run a real one.
# Needs Docker Compose 2.23.1 or newer.
#   docker compose -f deploy/cluster/compose.yaml up
#   curl -X PUT localhost:4441/v1/stream/hello -H 'Content-Type: text/plain' -d 'hi there'
#   curl localhost:4443/v1/stream/hello
x-nats: &nats
  image: nats:2.15.4-alpine
  configs: [{ source: nats, target: /etc/nats/nats-server.conf }]
  restart: unless-stopped

x-node: &node
  build:
    context: ../..
    dockerfile: deploy/Dockerfile
  depends_on: [nats1, nats2, nats3]
  environment:
    STREAMKEEPER_STORAGE: jetstream
    STREAMKEEPER_NATS: nats://nats1,nats://nats2,nats://nats3
    STREAMKEEPER_NATS_MONITOR: http://nats1:8222,http://nats2:8222,http://nats3:8222
    # Anyone who reaches a node may do anything. Their ports are published only on loopback.
    STREAMKEEPER_ANONYMOUS: "*:*"
  # Longer than --shutdown-timeout.
  stop_grace_period: 15s
  restart: unless-stopped

configs:
  nats:
    content: |
      server_name: $$NAME
      # Monitoring has no password, so its port is not published.
      http: 8222
      jetstream { store_dir: /data, sync_interval: always, max_file_store: 10GB }
      cluster {
        name: streamkeeper
        listen: 0.0.0.0:6222
        routes: [nats://nats1:6222, nats://nats2:6222, nats://nats3:6222]
      }

services:
  nats1: { <<: *nats, environment: { NAME: nats1 }, volumes: ["nats1:/data"] }
  nats2: { <<: *nats, environment: { NAME: nats2 }, volumes: ["nats2:/data"] }
  nats3: { <<: *nats, environment: { NAME: nats3 }, volumes: ["nats3:/data"] }
  node1:
    <<: *node
    command: ["--node-name=n1", "--advertise=http://node1:4437"]
    ports: ["127.0.0.1:4441:4437"]
  node2:
    <<: *node
    command: ["--node-name=n2", "--advertise=http://node2:4437"]
    ports: ["127.0.0.1:4442:4437"]
  node3:
    <<: *node
    command: ["--node-name=n3", "--advertise=http://node3:4437"]
    ports: ["127.0.0.1:4443:4437"]

volumes: { nats1: {}, nats2: {}, nats3: {} }
