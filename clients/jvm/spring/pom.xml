<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.klamm</groupId>
    <artifactId>klamm-parent</artifactId>
    <version>0.7.0</version>
  </parent>
  <artifactId>klamm-spring</artifactId>
  <name>klamm for Spring</name>
  <description>spring-kafka-test with klamm as the broker of @EmbeddedKafka</description>

  <properties>
    <jupiter.version>6.0.3</jupiter.version>
    <spring-kafka.version>4.1.1</spring-kafka.version>
    <spring-kafka-test.versions>[3.1.0,${spring-kafka.version}]</spring-kafka-test.versions>
  </properties>

  <dependencies>
    <dependency>
      <groupId>dev.klamm</groupId>
      <artifactId>klamm</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!--
      Gradle would upgrade the project to a single version named here. With a range, it takes the project's version, or
      the highest if the project has none. The exclusions are Kafka's broker, in all versions.
    -->
    <dependency>
      <groupId>org.springframework.kafka</groupId>
      <artifactId>spring-kafka-test</artifactId>
      <version>${spring-kafka-test.versions}</version>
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
      <groupId>org.springframework.kafka</groupId>
      <artifactId>spring-kafka</artifactId>
      <version>${spring-kafka.version}</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.junit.platform</groupId>
      <artifactId>junit-platform-launcher</artifactId>
      <version>${jupiter.version}</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>2.0.17</version>
      <scope>test</scope>
    </dependency>
  </dependencies>

  <!--
    For Maven, this replaces the range with one version, over which a project's declared or managed version wins.
    Gradle does not activate the profile.
  -->
  <profiles>
    <profile>
      <id>maven</id>
      <activation><property><name>maven.version</name></property></activation>
      <properties>
        <spring-kafka-test.versions>${spring-kafka.version}</spring-kafka-test.versions>
      </properties>
    </profile>
  </profiles>
</project>
