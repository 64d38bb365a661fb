x-node: &node
  image: klamm:8.3.0

x-settings: &settings
  CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller-1:9093,2@controller-2:9093,3@controller-3:9093

x-controller: &controller
  <<: *settings
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093

x-broker: &broker
  <<: *settings
  KAFKA_PROCESS_ROLES: broker
  KAFKA_LISTENERS: PLAINTEXT://:19092,PLAINTEXT_HOST://:9092
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT

services:
  controller-1:
    <<: *node
    environment: {<<: *controller, KAFKA_NODE_ID: 1}
  controller-2:
    <<: *node
    environment: {<<: *controller, KAFKA_NODE_ID: 2}
  controller-3:
    <<: *node
    environment: {<<: *controller, KAFKA_NODE_ID: 3}

  broker-1:
    <<: *node
    ports: ["29092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 4
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-1:19092,PLAINTEXT_HOST://localhost:29092
  broker-2:
    <<: *node
    ports: ["39092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 5
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-2:19092,PLAINTEXT_HOST://localhost:39092
  broker-3:
    <<: *node
    ports: ["49092:9092"]
    environment:
      <<: *broker
      KAFKA_NODE_ID: 6
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker-3:19092,PLAINTEXT_HOST://localhost:49092
