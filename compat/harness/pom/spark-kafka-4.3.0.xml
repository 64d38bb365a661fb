<?xml version="1.0" encoding="UTF-8"?>
<!-- Spark 4.3.0 and Kafka: the connector of Structured Streaming. Read by compat/harness/kafka_jars.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>klamm.compat</groupId>
  <artifactId>spark-kafka-4.3.0</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.spark</groupId>
      <artifactId>spark-sql-kafka-0-10_2.13</artifactId>
      <version>4.3.0</version>
    </dependency>
  </dependencies>
</project>
