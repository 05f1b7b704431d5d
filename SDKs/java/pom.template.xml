<?xml version="1.0" encoding="UTF-8"?>
<!-- Describes the jar and its dependencies. scripts/jar fills it in, and builds the jar without Maven. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>@GROUP@</groupId>
  <artifactId>flotilla</artifactId>
  <version>@VERSION@</version>
  <packaging>jar</packaging>
  <name>Flotilla</name>
  <description>Durable workflows that run inside your process, without a server or a database.</description>
  <url>@URL@</url>
  <!-- Maven reads several licenses as a choice, so those of the bundled libraries are in the comments. -->
  <licenses>
    <license>
      <name>Apache-2.0</name>
      <url>https://www.apache.org/licenses/LICENSE-2.0.txt</url>
      <distribution>repo</distribution>
      <comments>With its native libraries, the jar is under @LICENSES@. META-INF/licenses has the texts.</comments>
    </license>
  </licenses>
  <developers>
    <developer>
      <name>The Flotilla authors</name>
      <url>@URL@</url>
    </developer>
  </developers>
  <scm>
    <url>@URL@</url>
    <connection>scm:git:@URL@</connection>
    <developerConnection>scm:git:@URL@</developerConnection>
  </scm>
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
