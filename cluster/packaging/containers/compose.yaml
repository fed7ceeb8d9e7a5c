# Three nodes on one machine. Build the image with `make image`, then run docker compose up -d.
# Clients: annal://127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003
#
# The nodes use the host's network instead of published ports. Each node advertises one client address, which must work both
# for clients on the host and for the other nodes.
x-node: &node
  image: localhost/annal:2.0.0-dev
  network_mode: host
  restart: always
  stop_grace_period: 15s
x-cluster: &cluster
  ANNAL_INITIAL_MEMBERS: "1=127.0.0.1:7101/127.0.0.1:7001,2=127.0.0.1:7102/127.0.0.1:7002,3=127.0.0.1:7103/127.0.0.1:7003"
  ANNAL_AUTO_JOIN: "yes"

services:
  annal-1:
    <<: *node
    environment:
      <<: *cluster
      ANNAL_NODE_ID: 1
      ANNAL_CLIENT_LISTEN: 127.0.0.1:7001
      ANNAL_PEER_LISTEN: 127.0.0.1:7101
    volumes: ["annal-1:/var/lib/annal"]
  annal-2:
    <<: *node
    environment:
      <<: *cluster
      ANNAL_NODE_ID: 2
      ANNAL_CLIENT_LISTEN: 127.0.0.1:7002
      ANNAL_PEER_LISTEN: 127.0.0.1:7102
    volumes: ["annal-2:/var/lib/annal"]
  annal-3:
    <<: *node
    environment:
      <<: *cluster
      ANNAL_NODE_ID: 3
      ANNAL_CLIENT_LISTEN: 127.0.0.1:7003
      ANNAL_PEER_LISTEN: 127.0.0.1:7103
    volumes: ["annal-3:/var/lib/annal"]

volumes:
  annal-1:
  annal-2:
  annal-3:
