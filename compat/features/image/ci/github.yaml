jobs:
  test:
    runs-on: ubuntu-latest
    services:
      kafka:
        image: klamm:8.3.0
        ports:
          - 127.0.0.1:9092:9092
    steps:
      - run: pytest
        env:
          KAFKA_BOOTSTRAP_SERVERS: localhost:9092
