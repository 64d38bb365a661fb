# ./certs has kafka.keystore.jks and kafka.truststore.jks.
services:
  kafka:
    image: klamm:8.3.0
    ports:
      - "9092:9092"
    volumes:
      - ./certs:/opt/bitnami/kafka/config/certs:ro
    environment:
      - KAFKA_CFG_NODE_ID=0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INNER
      - KAFKA_CFG_LISTENERS=SASL_SSL://:9092,CONTROLLER://:9093,INNER://:19092
      - KAFKA_CFG_ADVERTISED_LISTENERS=SASL_SSL://localhost:9092,INNER://kafka:19092
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SASL_SSL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT,INNER:SASL_SSL
      - KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
      - KAFKA_CONTROLLER_USER=controller
      - KAFKA_CONTROLLER_PASSWORD=controller-secret
      - KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
      - KAFKA_INTER_BROKER_USER=broker
      - KAFKA_INTER_BROKER_PASSWORD=broker-secret
      - KAFKA_CLIENT_LISTENER_NAME=INNER
      - KAFKA_CLIENT_USERS=alice,bob
      - KAFKA_CLIENT_PASSWORDS=alice-secret,bob-secret
      - KAFKA_TLS_TYPE=JKS
      - KAFKA_CERTIFICATE_PASSWORD=store-secret
    healthcheck:
      test: kafka-topics.sh --bootstrap-server kafka:19092 --command-config /opt/bitnami/kafka/config/consumer.properties --list
      interval: 2s
      retries: 10
