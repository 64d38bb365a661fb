<?xml version="1.0" encoding="UTF-8"?>
<!-- Confluent's serializer for Avro 7.9.5 with a Kafka client. Maven Central only has it inside a jar of Apache Pinot,
     which needs nothing else of Pinot. Read by compat/harness/kafka_jars.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>klamm.compat</groupId>
  <artifactId>confluent-avro-7.9.5</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>1.7.36</version>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <configuration>
          <artifactItems>
            <artifactItem>
              <groupId>org.apache.pinot</groupId>
              <artifactId>pinot-confluent-avro</artifactId>
              <version>1.5.0</version>
              <classifier>shaded</classifier>
            </artifactItem>
          </artifactItems>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
