<?xml version="1.0" encoding="UTF-8"?>
<!-- AWS's clients of Kinesis Video Streams. The producer's jar has the core of the C producer, compiled for x86-64. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>thalweg.tests</groupId>
  <artifactId>video-clients</artifactId>
  <version>0</version>

  <dependencies>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>aws-java-sdk-kinesisvideo</artifactId>
      <version>1.12.797</version>
    </dependency>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>aws-java-sdk-core</artifactId>
      <version>1.12.797</version>
    </dependency>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>amazon-kinesis-video-streams-producer-sdk-java</artifactId>
      <version>1.12.0</version>
    </dependency>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>amazon-kinesis-video-streams-parser-library</artifactId>
      <version>1.2.5</version>
    </dependency>
  </dependencies>
</project>
