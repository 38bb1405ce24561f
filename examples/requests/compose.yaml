# Three L7 rules between unchanged applications. README.md has the commands to try them.
x-client: &client
  entrypoint: [sleep, 365d]
  stop_signal: SIGKILL
  restart: unless-stopped

services:
  # 1. client may GET what is below /public/, and nothing else.
  site:
    image: nginx:1.28-alpine
    restart: unless-stopped
    volumes: ['./www:/usr/share/nginx/html:ro']
    labels:
      weir.ingress: 'client:80 GET /public/.*'

  # 2. service1 may produce to topic1, and service2 may consume from it.
  kafka:
    image: apache/kafka:4.0.0
    restart: unless-stopped
    labels:
      weir.ingress: 'service1:9092 produce topic1, service2:9092 consume topic1'
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://localhost:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1

  # 3. Every call needs a header X-Token with a number. Labels have no form for headers, so this rule is in policy.yaml.
  api:
    image: nginx:1.28-alpine
    restart: unless-stopped
    volumes: ['./www:/usr/share/nginx/html:ro']

  client:
    <<: *client
    image: curlimages/curl:8.14.1

  service1:
    <<: *client
    image: edenhill/kcat:1.7.1

  service2:
    <<: *client
    image: edenhill/kcat:1.7.1

networks:
  default:
    driver: weir
    ipam:
      driver: weir
