<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.klamm</groupId>
    <artifactId>klamm-parent</artifactId>
    <version>0.7.0</version>
  </parent>
  <artifactId>klamm-quarkus-deployment</artifactId>
  <name>klamm for Quarkus: build steps</name>
  <description>The build steps of klamm-quarkus. Quarkus finds this artifact by itself.</description>

  <properties>
    <quarkus.version>3.33.2</quarkus.version>
    <!-- The tests are in compat/features/packages, because they need a whole application. -->
    <skipTests>true</skipTests>
  </properties>

  <!-- All of Quarkus is provided, so that the application's own version is used. -->
  <dependencies>
    <dependency>
      <groupId>dev.klamm</groupId>
      <artifactId>klamm-quarkus</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>io.quarkus</groupId>
      <artifactId>quarkus-core-deployment</artifactId>
      <version>${quarkus.version}</version>
      <scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency>
      <groupId>io.quarkus</groupId>
      <artifactId>quarkus-builder</artifactId>
      <version>${quarkus.version}</version>
      <scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency>
      <groupId>io.quarkus</groupId>
      <artifactId>quarkus-bootstrap-core</artifactId>
      <version>${quarkus.version}</version>
      <scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency>
      <groupId>org.eclipse.microprofile.config</groupId>
      <artifactId>microprofile-config-api</artifactId>
      <version>3.1</version>
      <scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
</project>
