#!/bin/bash
# node.sh NUMBER IMAGES runs a node of cluster.sh with containerd, the kubelet and kube-proxy, until one of them exits.
set -euo pipefail
number=$1 images=$2
[ $$ = 1 ] || exec unshare --ipc --uts --mount --pid --fork --mount-proc "$0" "$@"

# The node gets control groups named $GROUP-NUMBER, which it sees as the root.
if [ -z "${GROUPED:-}" ]; then
	if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
		groups=/sys/fs/cgroup/$GROUP-$number
	else
		groups=$(awk -F : -v name="$GROUP-$number" '$2 ~ /^[a-z_,]+$/ { print "/sys/fs/cgroup/" $2 $3 "/" name }' /proc/self/cgroup)
	fi
	for group in $groups; do
		mkdir "$group"
		echo "$group" >>../cgroups
		if [ -e "$group/cpuset.mem_exclusive" ]; then # version 1 starts with an empty set
			cat "$group/../cpuset.cpus" >"$group/cpuset.cpus"
			cat "$group/../cpuset.mems" >"$group/cpuset.mems"
		fi
		echo $$ >"$group/cgroup.procs"
	done
	GROUPED=true exec unshare --cgroup "$0" "$@"
fi

[ ! -e /sys/fs/cgroup/cgroup.controllers ] || unified=true
umount --lazy /sys
mount -t sysfs sysfs /sys
if ${unified:-false}; then
	mount -t cgroup2 cgroup2 /sys/fs/cgroup
	mkdir /sys/fs/cgroup/init # a group with processes cannot pass controllers on
	echo 1 >/sys/fs/cgroup/init/cgroup.procs
else
	mount -t tmpfs tmpfs /sys/fs/cgroup
	for controllers in $(awk -F : '$2 ~ /^[a-z_,]+$/ { print $2 }' /proc/self/cgroup); do
		mount --mkdir -t cgroup -o "$controllers" cgroup "/sys/fs/cgroup/$controllers"
	done
fi
for directory in /run /var/lib /var/log; do
	mount -t tmpfs -o mode=755 tmpfs $directory
done
mount --make-rshared /

# The kubelet insists on these settings, which would apply to the whole machine. It reads them from files instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done

hostname "node$number"
ip link set lo up
ip link set eth0 up
ip address add "10.0.0.1$number/24" dev eth0
ip route add default via 10.0.0.1
ip route add "10.244.$((3 - number)).0/24" via "10.0.0.1$((3 - number))"
sysctl -q net.ipv4.ip_forward=1

mkdir -p cni registries/_default
cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
	{"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.$number.0/24", "routes": [{"dst": "0.0.0.0/0"}]}},
	{"type": "portmap", "capabilities": {"portMappings": true}}]}
END
# Some tests name an image that does not exist. No registry may be used to resolve or pull, so containerd contacts none.
cat >registries/_default/hosts.toml <<END
server = "http://127.0.0.1:1"
capabilities = ["push"]
[host]
END
cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.k8s.io/pause:3.10.1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
registry = {config_path = "$PWD/registries"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "crun"} # needs much less CPU than runc
END
# maxPods also sets the number of pods in the tests of the garbage collector.
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $PWD/../pki/ca.crt}}
clusterDNS: [10.0.0.1]
clusterDomain: cluster.local
resolvConf: ""
maxPods: 50
failSwapOn: false
oomScoreAdj: 0
protectKernelDefaults: true
makeIPTablesUtilChains: false
volumePluginDir: /run/volume-plugins
END

containerd --config=containerd.toml >containerd.log 2>&1 &
ctr --connect-timeout=3m --namespace=k8s.io images import "$images"
kubelet --config=kubelet.yaml --kubeconfig="$KUBECONFIG" --node-ip="10.0.0.1$number" --housekeeping-interval=1m >kubelet.log 2>&1 &
kube-proxy --kubeconfig="$KUBECONFIG" --proxy-mode=nftables --cluster-cidr=10.244.0.0/16 --oom-score-adj=0 \
	--conntrack-max-per-core=0 >kube-proxy.log 2>&1 &
wait -n
