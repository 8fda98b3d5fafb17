<?xml version="1.0" encoding="UTF-8"?>
<!-- Kafka Connect's standalone worker with its connectors for files. -->
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>chronik.clients</groupId>
    <artifactId>parent</artifactId>
    <version>1</version>
    <relativePath>../java/parent.xml</relativePath>
  </parent>
  <artifactId>kafka-connect</artifactId>

  <properties>
    <kafka.version>4.4.0</kafka.version>
    <harness>${project.basedir}/../java/harness</harness>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>connect-runtime</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>connect-file</artifactId>
      <version>${kafka.version}</version>
    </dependency>
  </dependencies>
</project>
