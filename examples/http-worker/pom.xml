<!-- The JSON library of Worker.java. "mvn" downloads it to the folder jars. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>taskd</groupId>
  <artifactId>http-worker</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <outputDirectory>jars</outputDirectory>
  </properties>
  <dependencies>
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>2.15.0</version>
    </dependency>
  </dependencies>
  <build>
    <defaultGoal>dependency:copy-dependencies</defaultGoal>
  </build>
</project>
