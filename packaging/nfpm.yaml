# Contents of the Debian and RPM packages, which "make dist" builds.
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
  Clients discover them through DNS or HTTP. Muster is compatible with Consul's
  API, DNS names, configuration files and commands.
contents:
  - {src: "${STAGE}/muster", dst: /usr/bin/muster, expand: true, file_info: {mode: 0755}}
  - {src: "${STAGE}/licenses", dst: /usr/share/doc/muster/copyright, expand: true, file_info: {mode: 0644}}
  - {src: configs, dst: /usr/share/doc/muster/examples, type: tree}
  # These keep the layout of the source tree, so that the manual's links work.
  - {src: docs, dst: /usr/share/doc/muster/docs, type: tree}
  - {src: CHANGELOG.md, dst: /usr/share/doc/muster/CHANGELOG.md, file_info: {mode: 0644}}
  - {src: README.md, dst: /usr/share/doc/muster/README.md, file_info: {mode: 0644}}
  - {src: SECURITY.md, dst: /usr/share/doc/muster/SECURITY.md, file_info: {mode: 0644}}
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
