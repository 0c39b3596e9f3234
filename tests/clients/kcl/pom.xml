<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>thalweg</groupId>
  <artifactId>kcl-test</artifactId>
  <version>1</version>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- `install` builds the program for each version of the KCL. -->
    <kcl>3.5.1</kcl>
    <kcl.group>software.amazon.kinesis</kcl.group>
    <!-- Where everything is built: outside the checkout. -->
    <out>${env.OUT}/${kcl}</out>
  </properties>

  <dependencies>
    <dependency>
      <groupId>${kcl.group}</groupId>
      <artifactId>amazon-kinesis-client</artifactId>
      <version>${kcl}</version>
      <exclusions>
        <!-- For streams whose records have schemas in AWS Glue; two thirds of all jars. -->
        <exclusion>
          <groupId>software.amazon.glue</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <!-- The KCL logs through it; warnings and errors go to stderr. -->
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.20</version>
    </dependency>
  </dependencies>

  <profiles>
    <profile>
      <id>kcl-1</id>
      <activation>
        <property>
          <name>kcl</name>
          <value>1.15.3</value>
        </property>
      </activation>
      <properties>
        <kcl.group>com.amazonaws</kcl.group>
      </properties>
    </profile>
    <profile>
      <id>kcl-2</id>
      <activation>
        <property>
          <name>kcl</name>
          <value>2.6.1</value>
        </property>
      </activation>
      <dependencies>
        <!-- This version gets it only through Glue. -->
        <dependency>
          <groupId>software.amazon.awssdk</groupId>
          <artifactId>arns</artifactId>
          <version>2.25.64</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>

  <build>
    <directory>${out}</directory>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
