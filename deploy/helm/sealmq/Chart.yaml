apiVersion: v2
name: sealmq
description: An end-to-end encrypted message queue
type: application
# "make generate" copies both versions from internal/release.
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.29.0-0"
