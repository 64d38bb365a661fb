<?xml version="1.0" encoding="UTF-8"?>
<!-- The linter for Java, which .ci/lint runs. Read by compat/harness/kafka_jars.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>klamm.compat</groupId>
  <artifactId>checkstyle-12.3.1</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.puppycrawl.tools</groupId>
      <artifactId>checkstyle</artifactId>
      <version>12.3.1</version>
    </dependency>
  </dependencies>
</project>
