<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.klamm</groupId>
    <artifactId>klamm-parent</artifactId>
    <version>0.2.0</version>
  </parent>
  <artifactId>klamm-spring</artifactId>
  <name>klamm for Spring</name>
  <description>spring-kafka-test with klamm as the broker of @EmbeddedKafka</description>

  <properties>
    <jupiter.version>5.10.1</jupiter.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>dev.klamm</groupId>
      <artifactId>klamm</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!--
      This is the oldest supported version, so that the project's own always wins: Gradle takes the highest version,
      and Maven the managed or nearest one. The exclusions are Kafka's broker, in all versions.
    -->
    <dependency>
      <groupId>org.springframework.kafka</groupId>
      <artifactId>spring-kafka-test</artifactId>
      <version>3.1.0</version>
      <exclusions>
        <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId></exclusion>
        <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-metadata</artifactId></exclusion>
        <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-server</artifactId></exclusion>
        <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-server-common</artifactId></exclusion>
        <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-test-common-runtime</artifactId></exclusion>
        <exclusion><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>1.7.36</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
