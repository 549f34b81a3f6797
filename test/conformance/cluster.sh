#!/bin/bash
# cluster.sh ENDPOINTS IMAGES COMMAND... starts a Kubernetes cluster on a datastore, runs the command, and exits with its
# status. It also exits if a server does. Files and logs go into the working directory.
#
# It must be process 1 of new PID, mount and network namespaces, so that its exit ends everything. The network has no link
# to the machine's. The control plane is 10.0.0.1. Node N is 10.0.0.1N, and its pods are in 10.244.N.0/24.
set -euo pipefail
[ $$ = 1 ] || { echo "cluster.sh must run in new namespaces" >&2; exit 2; }
endpoints=$1 images=$2
shift 2
pki=$PWD/pki
export KUBECONFIG=$PWD/super-admin.conf

declare -A servers # their names, by process ID
start() {
	"$@" >"$1.log" 2>&1 &
	servers[$!]=$1
}

# await repeats a command until it succeeds, for at most five minutes.
await() {
	local deadline=$((SECONDS + 300))
	until "$@" >await.log 2>&1; do
		[ $SECONDS -lt $deadline ] || { echo "timed out: $*: $(<await.log)" >&2; exit 1; }
		sleep 2
	done
}

mount -t tmpfs tmpfs /run
ip link set lo up
ip link add br0 address 02:00:00:00:00:01 up type bridge
ip address add 10.0.0.1/24 dev br0
sysctl -q net.ipv4.ip_forward=1

cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
nodeRegistration: {name: control-plane, criSocket: "unix:///run/none.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
certificatesDir: $pki
encryptionAlgorithm: ECDSA-P256
END
kubeadm init phase certs all --config=kubeadm.yaml >kubeadm.log
kubeadm init phase kubeconfig all --config=kubeadm.yaml --kubeconfig-dir="$PWD" >>kubeadm.log

# One test waits for two compactions, which take ten minutes by default. The control plane has no kube-proxy, so it
# reaches webhooks at the addresses of their pods.
start kube-apiserver --etcd-servers="$endpoints" --etcd-compaction-interval=1m --enable-aggregator-routing \
	--advertise-address=10.0.0.1 --service-cluster-ip-range=10.96.0.0/16 --authorization-mode=Node,RBAC --allow-privileged \
	--client-ca-file="$pki/ca.crt" --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" \
	--kubelet-client-certificate="$pki/apiserver-kubelet-client.crt" --kubelet-client-key="$pki/apiserver-kubelet-client.key" \
	--kubelet-preferred-address-types=InternalIP --service-account-issuer=https://kubernetes.default.svc.cluster.local \
	--service-account-key-file="$pki/sa.pub" --service-account-signing-key-file="$pki/sa.key" \
	--proxy-client-cert-file="$pki/front-proxy-client.crt" --proxy-client-key-file="$pki/front-proxy-client.key" \
	--requestheader-client-ca-file="$pki/front-proxy-ca.crt" --requestheader-allowed-names=front-proxy-client \
	--requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group \
	--requestheader-extra-headers-prefix=X-Remote-Extra-
await kubectl get --raw=/readyz
kubectl create clusterrolebinding kubelet-client --clusterrole=system:kubelet-api-admin --user=kube-apiserver-kubelet-client

# Both exit if they cannot renew their leases. The default of ten seconds is too short for four clusters on a busy machine.
leases=(--leader-elect-lease-duration=90s --leader-elect-renew-deadline=60s)
# With its default of ten workers, the namespace controller falls behind the tests, and one of them waits for it.
start kube-controller-manager --kubeconfig=controller-manager.conf --secure-port=0 "${leases[@]}" --use-service-account-credentials \
	--root-ca-file="$pki/ca.crt" --service-account-private-key-file="$pki/sa.key" --flex-volume-plugin-dir=/run/volume-plugins \
	--cluster-signing-cert-file="$pki/ca.crt" --cluster-signing-key-file="$pki/ca.key" --concurrent-namespace-syncs=40
start kube-scheduler --kubeconfig=scheduler.conf --secure-port=0 "${leases[@]}"

cat >Corefile <<END
cluster.local in-addr.arpa {
	errors
	kubernetes {
		kubeconfig $KUBECONFIG kubernetes-super-admin@kubernetes
		pods insecure
	}
}
END
start coredns

for number in 1 2; do
	name=node$number
	mkdir $name
	ip netns add $name
	ip link add $name up master br0 type veth peer name eth0 netns $name
	ip route add 10.244.$number.0/24 via 10.0.0.1$number
	(cd $name && exec nsenter --net=/run/netns/$name "${0%/*}/node.sh" $number "$images") >$name.log 2>&1 &
	servers[$!]=$name
done
await kubectl wait --for=condition=Ready node/node1 node/node2
await kubectl get serviceaccount default

nice "$@" &
wait -n -p first || status=$?
[ "$first" = $! ] || { echo "${servers[$first]} exited; see its log in $PWD" >&2; exit 1; }
exit "${status:-0}"
