# ./secrets has two stores in JKS, and three files with their passwords.
services:
  kafka:
    image: klamm:8.3.0
    ports:
      - "9092:9092"
    volumes:
      - ./secrets:/etc/kafka/secrets:ro
    environment:
      CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: SSL-INNER
      KAFKA_LISTENERS: SSL://:9092,SSL-INNER://:19093,CONTROLLER://:29093
      KAFKA_ADVERTISED_LISTENERS: SSL://localhost:9092,SSL-INNER://kafka:19093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,SSL-INNER:SSL,CONTROLLER:PLAINTEXT
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_SSL_KEYSTORE_FILENAME: keystore.jks
      KAFKA_SSL_KEYSTORE_CREDENTIALS: keystore-password
      KAFKA_SSL_KEY_CREDENTIALS: key-password
      KAFKA_SSL_TRUSTSTORE_FILENAME: truststore.jks
      KAFKA_SSL_TRUSTSTORE_CREDENTIALS: truststore-password
      KAFKA_SSL_CLIENT_AUTH: required
      KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: ""
    healthcheck:
      test: nc -z localhost 19093
      interval: 2s
      retries: 10
