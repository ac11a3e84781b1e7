version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /api/etcd/conformance]
    schedule:
      interval: monthly
    groups:
      modules: # one pull request, because the second module requires the first
        patterns: ["*"]
    ignore: # see "Dependencies" in CONTRIBUTING.md
      - dependency-name: github.com/hashicorp/raft* # raft v1.8.0 must not be used, and a newer store could require it
      - dependency-name: github.com/hashicorp/go-metrics
      - dependency-name: github.com/hashicorp/memberlist
      - dependency-name: github.com/hashicorp/serf
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
