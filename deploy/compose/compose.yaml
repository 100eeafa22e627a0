# Three members on one machine, for development:  docker compose up --detach --wait
# Clients connect to localhost:2379, localhost:2389 and localhost:2399.
name: quorate

x-member: &member
  image: quorate/quorate:0.4.0
  pull_policy: never # This name is only a local tag. Build the image first.
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    ETCD_DATA_DIR: /var/lib/quorate/data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
    ETCD_AUTO_COMPACTION_RETENTION: 1h
  healthcheck:
    test: [CMD, quorate, endpoint-health]
    interval: 5s
    start_period: 30s

services:
  a:
    <<: *member
    command: node --name=a --initial-advertise-peer-urls=http://a:2380 --advertise-client-urls=http://a:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-a:/var/lib/quorate"]
  b:
    <<: *member
    command: node --name=b --initial-advertise-peer-urls=http://b:2380 --advertise-client-urls=http://b:2379
    ports: ["127.0.0.1:2389:2379"]
    volumes: ["data-b:/var/lib/quorate"]
  c:
    <<: *member
    command: node --name=c --initial-advertise-peer-urls=http://c:2380 --advertise-client-urls=http://c:2379
    ports: ["127.0.0.1:2399:2379"]
    volumes: ["data-c:/var/lib/quorate"]

# Compose would read a volume name of one letter as a Windows drive.
volumes:
  data-a:
  data-b:
  data-c:
