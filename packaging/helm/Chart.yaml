apiVersion: v2
name: keelson
description: The etcd v3 API as a Raft cluster, on PostgreSQL or MySQL, or as one pod that restores itself from a bucket
type: application
version: 0.1.0
kubeVersion: ">=1.31.0-0"
