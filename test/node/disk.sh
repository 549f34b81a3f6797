#!/bin/bash
# disk.sh OUT DEBIAN KUBERNETES ETCD adds Kubernetes to a root file system from debian.sh, and writes
# a disk, a kernel and an ssh key to OUT. KUBERNETES is a directory of programs, and ETCD a program.
# Run it in new mount, network and PID namespaces.
set -euo pipefail
unset TMPDIR
out=$1 kube=$3 etcd=$4 root=$1/root
cp -a "$2" "$root"
cd "$root"
cp "$kube"/{kubeadm,kubelet} usr/local/bin/

mkdir -p root/.ssh etc/cni/net.d etc/kubernetes/manifests var/log/journal
ssh-keygen -q -t ed25519 -N '' -f "$out/key"
cp "$out/key.pub" root/.ssh/authorized_keys
echo 'UsePAM no' >etc/ssh/sshd_config.d/fast.conf
printf '/dev/vda / ext4 defaults 0 0\n/dev/vdb /var/lib/keelson ext4 defaults 0 0\n' >etc/fstab
echo cp1 >etc/hostname
printf '127.0.0.1 localhost\n10.0.2.15 cp1\n' >etc/hosts
rm -f etc/resolv.conf
echo 'nameserver 127.0.0.1' >etc/resolv.conf
printf '[Match]\nDriver=virtio_net\n[Network]\nAddress=10.0.2.15/24\nGateway=10.0.2.2\nLinkLocalAddressing=no\n' >etc/systemd/network/guest.network
printf 'overlay\nbr_netfilter\n' >etc/modules-load.d/kubernetes.conf
echo net.ipv4.ip_forward=1 >etc/sysctl.d/kubernetes.conf
echo '{"cniVersion":"1.0.0","name":"pods","plugins":[{"type":"bridge","ipam":{"type":"host-local","subnet":"10.244.0.0/24"}}]}' >etc/cni/net.d/pods.conflist

version=$("$kube/kubeadm" version -o short)
images=$("$kube/kubeadm" config images list --image-repository=localhost/k8s --kubernetes-version="$version")
cat >etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$(grep /pause: <<<"$images")"
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {SystemdCgroup = true}
END
cat >etc/systemd/system/kubelet.service <<'END'
[Unit]
Wants=network-online.target
After=network-online.target containerd.service
ConditionPathExists=/var/lib/kubelet/config.yaml
[Service]
Environment=GOGC=400
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStart=/usr/local/bin/kubelet --kubeconfig=/etc/kubernetes/kubelet.conf --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS
Restart=always
RestartSec=10
[Install]
WantedBy=multi-user.target
END
# This continues a ClusterConfiguration, for a slow machine without a registry.
cat >root/offline.yaml <<END
kubernetesVersion: $version
imageRepository: localhost/k8s
encryptionAlgorithm: ECDSA-P256
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {taints: [], imagePullPolicy: Never, ignorePreflightErrors: [NumCPU]}
skipPhases: [addon]
timeouts: {controlPlaneComponentHealthCheck: 20m}
END

mount -t proc proc proc
chroot . systemctl enable systemd-networkd kubelet
chroot . systemctl mask e2scrub_reap.service timers.target getty.target ldconfig.service
chroot . mktirfs -o /boot/tiny -m no -M no --include-modules=virtio_pci,virtio_blk,ext4 "$(ls lib/modules)"
cp boot/tiny "$out/initrd"
cp boot/vmlinuz-* "$out/vmlinuz"

# The images are unpacked here, which takes seconds instead of the guest's minutes.
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >tmp/containerd.toml
chroot . containerd --config=/tmp/containerd.toml --log-level=error &
# image NAME PROGRAM imports an image with one program and the C library.
image() {
	local dir=$out/image
	install -D "$2" "$dir/layer/usr/local/bin/$1"
	cp -L --parents lib64/ld-linux-x86-64.so.2 lib/x86_64-linux-gnu/lib{c.so.6,m.so.6,dl.so.2,pthread.so.0,resolv.so.2} "$dir/layer"
	tar -C "$dir/layer" -cf "$dir/layer.tar" .
	printf '{"architecture":"amd64","os":"linux","config":{"Env":["PATH=/usr/local/bin","GOGC=400"],"Entrypoint":["%s"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
		"$1" "$(sha256sum <"$dir/layer.tar" | cut -c-64)" >"$dir/config.json"
	printf '[{"Config":"config.json","RepoTags":["%s","localhost/%s:test"],"Layers":["layer.tar"]}]' "$(grep "/$1:" <<<"$images")" "$1" >"$dir/manifest.json"
	tar -C "$dir" -c manifest.json config.json layer.tar | chroot . ctr --connect-timeout=2m -n k8s.io images import -
	rm -r "$dir"
}
cc -static -x c -o "$out/pause" - <<'END'
#include <signal.h>
#include <unistd.h>
static void quit(int signal) { _exit(0); }
int main(int argc, char **argv) { signal(SIGTERM, quit); while (argc == 1) pause(); }
END
until [ -S run/containerd/containerd.sock ]; do kill -0 $!; sleep 1; done
image pause "$out/pause"
image etcd "$etcd"
for name in kube-apiserver kube-controller-manager kube-scheduler; do image $name "$kube/$name"; done
kill $!
wait
umount proc

cd "$out"
mke2fs -q -t ext4 -E lazy_itable_init=0 -d root root.raw 8G
mke2fs -q -t ext4 -E lazy_itable_init=0 data.raw 4G
rm -r root
