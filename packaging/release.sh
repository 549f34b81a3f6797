#!/bin/sh
# release.sh OS/ARCH… builds an archive for each platform into bin/release, and for Linux
# the deb, rpm and apk packages. The same commit and version of Go give the same bytes.
#
# make packages and make release run it, and set TAGS, LDFLAGS, SOURCE_DATE_EPOCH and NFPM. If
# CYCLONEDX names that program, each platform also gets a bill of materials. It needs GNU tar.
set -eu
umask 022
export CGO_ENABLED=0 GOWORK=off GOFLAGS="-trimpath -buildvcs=false $TAGS" GOARM=7

version=$(packaging/version.sh)

root=$PWD out=$PWD/bin/release work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$out"
mkdir -p "$out" "$work/files/man" "$work/files/completions"

cp -R LICENSE README.md ARCHITECTURE.md CHANGELOG.md SECURITY.md CONTRIBUTING.md docs packaging/systemd packaging/monitoring packaging/keelson.yaml "$work/files"
go run ./packaging/man "$work/files/man"
go build -ldflags "$LDFLAGS" -o "$work/keelson" .
for shell in bash zsh fish; do
	"$work/keelson" completion $shell >"$work/files/completions/keelson.$shell"
done

# normalize removes the checkout's times and umask from the files of a directory.
normalize() {
	chmod -R u=rwX,go=rX "$1"
	find "$1" -exec touch --date="@$SOURCE_DATE_EPOCH" {} +
}

for platform; do
	os=${platform%/*} arch=${platform#*/}
	name=keelson_${version}_${os}_$(echo "$arch" | sed 's/^arm$/armv7/')
	dir=$work/$name
	cp -R "$work/files" "$dir"
	GOOS=$os GOARCH=$arch go build -ldflags "$LDFLAGS" -o "$dir/keelson" .
	normalize "$dir"
	tar --create --sort=name --format=gnu --owner=root:0 --group=root:0 --use-compress-program='gzip --no-name' \
		--directory="$work" --file="$out/$name.tar.gz" "$name"
	if [ -n "${CYCLONEDX:-}" ]; then
		(cd "$dir" && "$CYCLONEDX" bin -json -noserial -notimestamp -output "$out/$name.cdx.json" keelson)
	fi
	[ "$os" = linux ] || continue
	cp -R packaging/scripts packaging/openrc "$dir"
	normalize "$dir"
	for format in deb rpm apk; do
		package_version=$(packaging/version.sh $format)
		(cd "$dir" && PACKAGE_VERSION=$package_version PACKAGE_ARCH=$(echo "$arch" | sed 's/^arm$/arm7/') \
			"$NFPM" package --config "$root/packaging/nfpm.yaml" --packager $format --target "$out")
	done
done
