# The deb, rpm and apk packages: https://nfpm.goreleaser.com/docs/configuration/
# release.sh runs nfpm in a directory that has the files of the archive, and sets the variables.
name: keelson
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
version_schema: none # version.sh writes the syntax of each format
vendor: keelson
maintainer: The keelson authors (https://github.com/keelson-io/keelson/issues)
homepage: https://github.com/keelson-io/keelson
license: Apache-2.0
section: database
description: |-
  etcd v3 server on SQL
  Lets kube-apiserver run with no etcd: on SQLite, alone or replicated over
  Raft, or on PostgreSQL, MySQL or MariaDB.

contents:
  - {dst: /etc/keelson, type: dir, file_info: {mode: 02755, group: keelson}}
  - {dst: /usr/share/doc/keelson, type: dir}
  - {dst: /usr/share/doc/keelson/monitoring, type: dir}
  - {src: keelson, dst: /usr/bin/keelson}
  - {src: keelson.yaml, dst: /etc/keelson/keelson.yaml, type: config|noreplace, file_info: {mode: 0640, group: keelson}}
  - {src: man/*.1, dst: /usr/share/man/man1}
  - {src: completions/keelson.bash, dst: /usr/share/bash-completion/completions/keelson}
  - {src: completions/keelson.fish, dst: /usr/share/fish/vendor_completions.d/keelson.fish}
  - {src: completions/keelson.zsh, dst: /usr/share/zsh/vendor-completions/_keelson, packager: deb}
  - {src: completions/keelson.zsh, dst: /usr/share/zsh/site-functions/_keelson, packager: rpm}
  - {src: completions/keelson.zsh, dst: /usr/share/zsh/site-functions/_keelson, packager: apk}
  - {src: LICENSE, dst: /usr/share/doc/keelson/copyright}
  - {src: docs, dst: /usr/share/doc/keelson/docs, type: tree} # messages cite its pages
  - {src: monitoring/*, dst: /usr/share/doc/keelson/monitoring}
  - {src: systemd/keelson*, dst: /usr/lib/systemd/system, packager: deb}
  - {src: systemd/keelson*, dst: /usr/lib/systemd/system, packager: rpm}
  - {src: systemd/containers.conf, dst: /usr/lib/systemd/system/cri-containerd-.scope.d/keelson.conf, packager: deb}
  - {src: systemd/containers.conf, dst: /usr/lib/systemd/system/cri-containerd-.scope.d/keelson.conf, packager: rpm}
  - {src: systemd/containers.conf, dst: /usr/lib/systemd/system/crio-.scope.d/keelson.conf, packager: deb}
  - {src: systemd/containers.conf, dst: /usr/lib/systemd/system/crio-.scope.d/keelson.conf, packager: rpm}
  - {src: systemd/control-plane.conf, dst: /usr/lib/systemd/system/kubelet.service.d/keelson-join.conf, packager: deb}
  - {src: systemd/control-plane.conf, dst: /usr/lib/systemd/system/kubelet.service.d/keelson-join.conf, packager: rpm}
  - {src: systemd/control-plane.conf, dst: /usr/lib/systemd/system/k3s.service.d/keelson-join.conf, packager: deb}
  - {src: systemd/control-plane.conf, dst: /usr/lib/systemd/system/k3s.service.d/keelson-join.conf, packager: rpm}
  - {src: systemd/control-plane.conf, dst: /usr/lib/systemd/system/k0scontroller.service.d/keelson-join.conf, packager: deb}
  - {src: systemd/control-plane.conf, dst: /usr/lib/systemd/system/k0scontroller.service.d/keelson-join.conf, packager: rpm}
  - {src: openrc/keelson, dst: /etc/init.d/keelson, packager: apk, file_info: {mode: 0755}}

scripts:
  preinstall: scripts/preinstall.sh
  postinstall: scripts/postinstall.sh
  preremove: scripts/preremove.sh
  postremove: scripts/postremove.sh

# What the scripts need. Alpine always has it.
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
rpm: {buildhost: localhost}
apk: {scripts: {preupgrade: scripts/preinstall.sh, postupgrade: scripts/postinstall.sh}}
