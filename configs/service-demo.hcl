# The demo service of compose.yaml. It shares the client agent's network namespace.
service {
  name = "demo"
  port = 8080

  check {
    name     = "HTTP on port 8080"
    http     = "http://127.0.0.1:8080/"
    interval = "2s"
    timeout  = "1s"
  }
}
