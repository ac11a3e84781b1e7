# What the packages for Debian and RPM have in them. "make dist" builds them.
name: muster
arch: ${ARCH}
version: ${VERSION}
section: net
priority: optional
maintainer: The Muster authors <https://github.com/muster-sd/muster>
homepage: https://github.com/muster-sd/muster
license: Apache-2.0
description: |
  Service discovery, health checks and a key-value store.
  Services register with the agent on their machine, which checks their health.
  Clients find them by DNS or HTTP. Muster has the API, DNS names, configuration
  files and commands of Consul.
contents:
  - {src: "${STAGE}/muster", dst: /usr/bin/muster, expand: true, file_info: {mode: 0755}}
  - {src: "${STAGE}/licenses", dst: /usr/share/doc/muster/copyright, expand: true, file_info: {mode: 0644}}
  - {src: configs, dst: /usr/share/doc/muster/examples, type: tree}
  # The manual finds these by the paths that they have in the source.
  - {src: docs, dst: /usr/share/doc/muster/docs, type: tree}
  - {src: agent/config/KEYS.md, dst: /usr/share/doc/muster/agent/config/KEYS.md, file_info: {mode: 0644}}
  - {src: CHANGELOG.md, dst: /usr/share/doc/muster/CHANGELOG.md, file_info: {mode: 0644}}
  - {src: examples, dst: /usr/share/doc/muster/configs, type: symlink}
  - {src: configs/muster.service, dst: /usr/lib/systemd/system/muster.service, file_info: {mode: 0644}}
  - {src: packaging/muster.hcl, dst: /etc/muster.d/muster.hcl, type: config|noreplace, file_info: {mode: 0644}}
recommends: [ca-certificates]
scripts:
  postinstall: packaging/postinstall
  preremove: packaging/preremove
  postremove: packaging/postremove
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [shadow-utils]}
rpm:
  buildhost: localhost
