<?xml version="1.0" encoding="UTF-8"?>
<!-- One set of checks for several versions of kafka-clients: a profile names the version and the folder of what differs. -->
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>chronik.clients</groupId>
    <artifactId>parent</artifactId>
    <version>1</version>
    <relativePath>parent.xml</relativePath>
  </parent>
  <artifactId>java</artifactId>

  <properties>
    <harness>${project.basedir}/harness</harness>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-clients</artifactId>
      <version>${kafka.version}</version>
    </dependency>
  </dependencies>

  <profiles>
    <profile>
      <id>kafka_2_8</id>
      <properties>
        <kafka.version>2.8.2</kafka.version>
        <edition>kafka_2_8</edition>
        <maven.compiler.release>17</maven.compiler.release>
      </properties>
    </profile>
    <profile>
      <id>kafka_3_9</id>
      <properties>
        <kafka.version>3.9.2</kafka.version>
        <edition>kafka_3_9</edition>
      </properties>
    </profile>
    <profile>
      <id>kafka_4_3</id>
      <properties>
        <kafka.version>4.3.1</kafka.version>
        <edition>kafka_4</edition>
      </properties>
    </profile>
    <profile>
      <id>kafka_4_4</id>
      <properties>
        <kafka.version>4.4.0</kafka.version>
        <edition>kafka_4</edition>
      </properties>
    </profile>
  </profiles>

  <build>
    <plugins>
      <plugin>
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>build-helper-maven-plugin</artifactId>
        <executions>
          <execution>
            <id>edition</id>
            <phase>generate-sources</phase>
            <goals>
              <goal>add-source</goal>
            </goals>
            <configuration>
              <sources>
                <source>${project.basedir}/src/${edition}/java</source>
              </sources>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
