// Package controlplanes tests keelson migrate on three control plane nodes. Each node has its own network, mount and
// PID namespaces, with real etcd, kube-apiserver and kubeadm. systemd, the kubelet and k3s are imitated. It needs root.
package controlplanes
