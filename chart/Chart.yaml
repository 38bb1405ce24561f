apiVersion: v2
name: weir
description: Pod network, NetworkPolicy and Services with eBPF, shared with Docker hosts
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: '>=1.26.0-0'
