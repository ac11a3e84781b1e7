# Contents of the Debian and RPM packages, which "make dist" builds. packaging/dist creates
# the directory "manual" and the completion scripts.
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
  - {src: manual, dst: /usr/share/doc/muster, type: tree}
  - {src: examples, dst: /usr/share/doc/muster/configs, type: symlink}
  - {src: configs/muster.service, dst: /usr/lib/systemd/system/muster.service, file_info: {mode: 0644}}
  - {src: configs/muster-backup.service, dst: /usr/lib/systemd/system/muster-backup.service, file_info: {mode: 0644}}
  - {src: configs/muster-backup.timer, dst: /usr/lib/systemd/system/muster-backup.timer, file_info: {mode: 0644}}
  - {src: completion.bash, dst: /usr/share/bash-completion/completions/muster, file_info: {mode: 0644}}
  - {src: completion.fish, dst: /usr/share/fish/vendor_completions.d/muster.fish, file_info: {mode: 0644}}
  - {src: completion.zsh, dst: /usr/share/zsh/vendor-completions/_muster, packager: deb, file_info: {mode: 0644}}
  - {src: completion.zsh, dst: /usr/share/zsh/site-functions/_muster, packager: rpm, file_info: {mode: 0644}}
  # Clusters replace this file. Any change to it, even to a comment, makes dpkg prompt when they upgrade.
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
