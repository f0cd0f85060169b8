apiVersion: v2
name: headwater
description: Durable streams over HTTP, on equal nodes that share an object store
type: application
version: 0.15.0
appVersion: "0.15.0"
kubeVersion: ">=1.27.0-0"
