<?xml version="1.0" encoding="UTF-8"?>
<!-- Describes the jar and its dependencies. scripts/jar fills it in, and builds the jar without Maven. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>@GROUP@</groupId>
  <artifactId>flotilla</artifactId>
  <version>@VERSION@</version>
  <name>Flotilla</name>
  <description>Durable workflows that run inside your process, without a server or a database.</description>
  <licenses>
    <license>
      <name>Apache-2.0</name>
      <comments>META-INF/licenses in the jar has the licenses of the bundled native libraries.</comments>
    </license>
  </licenses>
  <dependencies>
    <dependency>
      <groupId>com.fasterxml.jackson.core</groupId>
      <artifactId>jackson-databind</artifactId>
      <version>2.14.0</version>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>5.9.2</version>
      <optional>true</optional>
    </dependency>
  </dependencies>
</project>
