# The deb and the rpm. Sources are paths in the archive, and the scripts beside this file.
name: sealmq
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: net
maintainer: The SealMQ authors
homepage: https://github.com/sealmq/sealmq
license: Apache-2.0
description: |-
  Encrypted store-and-forward message queue
  The node, the command line, the web console and the tools of SealMQ.
depends: [systemd]
recommends: [ca-certificates]
contents:
  - {src: sealmq, dst: /usr/bin/sealmq}
  - {src: sealmq-web, dst: /usr/bin/sealmq-web}
  - {src: docs/deploy/sealmq.service, dst: /usr/lib/systemd/system/sealmq.service}
  - {src: docs/deploy/sealmq-verify.service, dst: /usr/lib/systemd/system/sealmq-verify.service}
  - {src: docs/deploy/sealmq-verify.timer, dst: /usr/lib/systemd/system/sealmq-verify.timer}
  - {src: docs/deploy/sealmq-prune.service, dst: /usr/lib/systemd/system/sealmq-prune.service}
  - {src: docs/deploy/sealmq-prune.timer, dst: /usr/lib/systemd/system/sealmq-prune.timer}
  - {src: docs/deploy/sealmq-renew.service, dst: /usr/lib/systemd/system/sealmq-renew.service}
  - {src: docs/deploy/sealmq-renew.timer, dst: /usr/lib/systemd/system/sealmq-renew.timer}
  - {src: docs/deploy/sealmq-report.service, dst: /usr/lib/systemd/system/sealmq-report.service}
  - {src: docs/deploy/sealmq-report.timer, dst: /usr/lib/systemd/system/sealmq-report.timer}
  - {src: docs/deploy/sealmq-sidecar.service, dst: /usr/lib/systemd/system/sealmq-sidecar.service}
  - {src: docs/deploy/sealmq-outbox.service, dst: /usr/lib/systemd/system/sealmq-outbox.service}
  - {src: docs/deploy/sealmq-web.service, dst: /usr/lib/systemd/system/sealmq-web.service}
  - {src: docs/deploy/sealmq.sysusers, dst: /usr/lib/sysusers.d/sealmq.conf}
  - {src: docs/deploy/sealmq.tmpfiles, dst: /usr/lib/tmpfiles.d/sealmq.conf}
  - {src: man1/*, dst: /usr/share/man/man1/}
  - {src: completion/bash, dst: /usr/share/bash-completion/completions/sealmq}
  - {src: completion/fish, dst: /usr/share/fish/vendor_completions.d/sealmq.fish}
  - {src: completion/zsh, dst: /usr/share/zsh/vendor-completions/_sealmq, packager: deb}
  - {src: completion/zsh, dst: /usr/share/zsh/site-functions/_sealmq, packager: rpm}
  - {dst: /usr/share/doc/sealmq, type: dir}
  - {src: docs/, dst: /usr/share/doc/sealmq}
  - {src: LICENSE, dst: /usr/share/doc/sealmq/copyright}
  - {src: THIRD-PARTY, dst: /usr/share/doc/sealmq/THIRD-PARTY}
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
rpm:
  buildhost: localhost
