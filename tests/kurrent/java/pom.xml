<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the client that the tests use. Maven only downloads it; the tests run from source. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>annal</groupId>
  <artifactId>kurrent-tests</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.kurrent</groupId>
      <artifactId>kurrentdb-client</artifactId>
      <version>1.1.0</version>
    </dependency>
  </dependencies>
</project>
