<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.klamm</groupId>
    <artifactId>klamm-parent</artifactId>
    <version>0.7.0</version>
  </parent>
  <artifactId>klamm-quarkus</artifactId>
  <name>klamm for Quarkus</name>
  <description>Starts one cluster for all tests of a Quarkus application</description>

  <dependencies>
    <dependency>
      <groupId>dev.klamm</groupId>
      <artifactId>klamm</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.junit.platform</groupId>
      <artifactId>junit-platform-launcher</artifactId>
      <version>${platform.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <resources>
      <resource><directory>src/main/resources</directory></resource>
      <resource><directory>src/main/filtered</directory><filtering>true</filtering></resource>
    </resources>
    <plugins>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <configuration>
          <systemPropertyVariables>
            <klamm.topics>orders:3, payments</klamm.topics>
            <klamm.registry>true</klamm.registry>
          </systemPropertyVariables>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
