#!/bin/bash
# images.sh SOURCE PROGRAMS creates images.tar, with stand-ins for the images of the conformance tests. SOURCE is
# the module k8s.io/kubernetes. PROGRAMS is the directory of the programs that were built from it, and of etcd.
# All images have the same single layer, and differ in their commands.
set -euo pipefail
source=$1 programs=$2
umask 022
mkdir -p images/root
cd images/root

mkdir -p bin etc root uploads usr/bin usr/local/bin usr/local/apache2/htdocs var/log var/run
mkdir -m 1777 tmp
cc -Os -o pause "$source/build/pause/linux/pause.c"
install "$programs"/{agnhost,sample-apiserver} .
ln -s agnhost agnhost-2
install -m 6755 "$programs/nonewprivs" usr/local/bin/nnp
install "$programs/etcd" usr/local/bin
install -m 644 "$source"/test/images/{agnhost/porter/localhost.*,nautilus/html/*} .
echo '<html><body><h1>It works!</h1></body></html>' >usr/local/apache2/htdocs/index.html
printf '%s\n' root:x:0:0::/root:/bin/sh user-defined-in-image:x:1000:1000::/:/bin/sh >etc/passwd
printf '%s\n' root:x:0: user-defined-in-image:x:1000: group-defined-in-image:x:50000:user-defined-in-image >etc/group

for program in busybox bash curl dig getent nc.openbsd; do
	path=$(command -v $program)
	install "$path" "bin/${program%.openbsd}"
	ldd "$path" | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory=.
done
for applet in $(busybox --list); do
	[ -e "bin/$applet" ] || ln -s busybox "bin/$applet"
done
ln -s /bin/{curl,env} usr/bin
# Four tests pass variables with names such as data-1 through sh, and Debian's busybox drops those. Another test
# expects a message of busybox from /bin/sh.
ln -s /bin/bash usr/local/bin/sh

tar -cf ../layer.tar .
cd ..
rm -r root
layer=$(sha256sum layer.tar | cut -d ' ' -f 1)
case $(uname -m) in
x86_64) architecture=amd64 ;;
aarch64) architecture=arm64 ;;
esac

# image NAME ENTRYPOINT CMD writes an image's configuration, and prints its entry of the manifest.
image() {
	local file=${1//[\/:]/-}.json
	cat >"$file" <<-END
		{"architecture": "$architecture", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]},
		"config": {"Entrypoint": [$2], "Cmd": [$3], "Env": ["PATH=/usr/local/bin:/usr/bin:/bin"], "Labels": {"name": "$1"}}}
	END
	echo "{\"Config\": \"$file\", \"RepoTags\": [\"registry.k8s.io/$1\"], \"Layers\": [\"layer.tar\"]}"
}

# Like the real servers, this one exits on SIGTERM. As process 1, it would ignore the signal.
web='"sh", "-c", "trap exit TERM; httpd -f -h /usr/local/apache2/htdocs & wait"'
{
	image pause:3.10.1 '"/pause"' ''
	image etcd:3.6.4-0 '' '"etcd"'
	image e2e-test-images/agnhost:2.56 '"/agnhost"' '"pause"'
	image e2e-test-images/nautilus:1.7 '"/agnhost"' '"test-webserver"'
	image e2e-test-images/nonewprivs:1.3 '' '"nnp"'
	image e2e-test-images/sample-apiserver:1.29.2 '"/sample-apiserver"' ''
	for name in busybox:1.37.0-1 jessie-dnsutils:1.7; do
		image e2e-test-images/$name '' '"sh"'
	done
	for name in httpd:2.4.38-4 httpd:2.4.39-4 nginx:1.14-4 nginx:1.15-4; do
		image e2e-test-images/$name '' "$web"
	done
} | paste -s -d , | sed 's/.*/[&]/' >manifest.json
tar -cf ../images.tar -- *
cd ..
rm -r images
