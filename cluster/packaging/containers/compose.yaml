# Three nodes on one machine: podman-compose up, or docker compose up. Clients: annal://127.0.0.1:7001
# `annal status` asks each node by its name, which only containers know: podman exec CONTAINER annal status --url annal://annal-1:7001
x-node: &node
  image: annal
  restart: on-failure
  stop_grace_period: 15s
x-members: &members "1=annal-1:7101/annal-1:7001,2=annal-2:7101/annal-2:7001,3=annal-3:7101/annal-3:7001"

services:
  annal-1:
    <<: *node
    environment:
      ANNAL_NODE_ID: 1
      ANNAL_CLIENT_ADVERTISE: annal-1:7001
      ANNAL_PEER_ADVERTISE: annal-1:7101
      ANNAL_INITIAL_MEMBERS: *members
    ports: ["127.0.0.1:7001:7001"]
    volumes: ["annal-1:/var/lib/annal"]
  annal-2:
    <<: *node
    environment:
      ANNAL_NODE_ID: 2
      ANNAL_CLIENT_ADVERTISE: annal-2:7001
      ANNAL_PEER_ADVERTISE: annal-2:7101
      ANNAL_INITIAL_MEMBERS: *members
    volumes: ["annal-2:/var/lib/annal"]
  annal-3:
    <<: *node
    environment:
      ANNAL_NODE_ID: 3
      ANNAL_CLIENT_ADVERTISE: annal-3:7001
      ANNAL_PEER_ADVERTISE: annal-3:7101
      ANNAL_INITIAL_MEMBERS: *members
    volumes: ["annal-3:/var/lib/annal"]

volumes:
  annal-1:
  annal-2:
  annal-3:
