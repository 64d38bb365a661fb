services:
  kafka:
    image: klamm:8.3.0
    command: /etc/kafka/docker/run --http --console-remote
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:8080:8080"
    environment:
      KLAMM_CONSOLE_PASSWORD: choose-one
      KLAMM_HTTP_HOSTS: kafka
      KLAMM_HTTP_ORIGINS: http://localhost:3000
