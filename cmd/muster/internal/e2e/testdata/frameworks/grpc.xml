<!-- The libraries of Caller.java. .ci/install sets the version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>test</groupId>
  <artifactId>caller</artifactId>
  <version>0</version>
  <dependencies>
    <dependency><groupId>io.grpc</groupId><artifactId>grpc-xds</artifactId><version>${grpc}</version></dependency>
  </dependencies>
</project>
