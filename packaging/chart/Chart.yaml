apiVersion: v2
name: muster
description: Muster servers, client agents or DNS for service discovery, with ACLs and encryption
type: application
# Both versions are the one in internal/version/version.go.
version: 0.18.0
appVersion: 0.18.0
