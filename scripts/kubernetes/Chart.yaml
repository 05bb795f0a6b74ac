apiVersion: v2
name: cairn
description: Persistent volumes from a Cairn cluster, which can run on bare metal or in Kubernetes itself
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0"
