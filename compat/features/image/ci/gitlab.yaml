test:
  services:
    - name: klamm:8.3.0
      alias: kafka
  variables:
    KAFKA_BOOTSTRAP_SERVERS: kafka:9092
  script:
    - pytest
