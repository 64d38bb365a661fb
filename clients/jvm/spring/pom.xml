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
    <jupiter.version>6.0.3</jupiter.version>
    <spring-kafka.version>4.1.1</spring-kafka.version>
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
      <version>[3.1.0,${spring-kafka.version}]</version>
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
    Gradle does not activate this profile. In Maven, a version that the project declares or manages always wins. The
    versions here are for a project that has none, and must work with Spring 6 and 7, and with JUnit 5 and 6.
  -->
  <profiles>
    <profile>
      <id>maven</id>
      <activation><property><name>maven.version</name></property></activation>
      <dependencies>
        <!-- No launcher works with both JUnit 5 and 6. Surefire and IDEs add the one that fits. -->
        <dependency>
          <groupId>org.springframework.kafka</groupId>
          <artifactId>spring-kafka-test</artifactId>
          <version>${spring-kafka.version}</version>
          <exclusions>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-metadata</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-server</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-server-common</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>kafka-test-common-runtime</artifactId></exclusion>
            <exclusion><groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId></exclusion>
            <exclusion><groupId>org.junit.platform</groupId><artifactId>junit-platform-launcher</artifactId></exclusion>
            <exclusion><groupId>org.springframework</groupId><artifactId>spring-test</artifactId></exclusion>
          </exclusions>
        </dependency>
        <!--
          This adds only spring-test 6.2, because version 7 needs Spring 7 and JUnit 6. As a direct dependency,
          spring-test would be as near as the one of the project's spring-kafka-test, and would replace it.
        -->
        <dependency>
          <groupId>org.springframework.kafka</groupId>
          <artifactId>spring-kafka-test</artifactId>
          <version>3.3.10</version>
          <type>pom</type>
          <exclusions>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>*</artifactId></exclusion>
            <exclusion><groupId>org.apache.zookeeper</groupId><artifactId>*</artifactId></exclusion>
            <exclusion><groupId>org.junit.jupiter</groupId><artifactId>*</artifactId></exclusion>
            <exclusion><groupId>org.junit.platform</groupId><artifactId>*</artifactId></exclusion>
            <exclusion><groupId>org.springframework</groupId><artifactId>spring-context</artifactId></exclusion>
            <exclusion><groupId>org.springframework</groupId><artifactId>spring-core</artifactId></exclusion>
            <exclusion><groupId>org.springframework.retry</groupId><artifactId>*</artifactId></exclusion>
          </exclusions>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
