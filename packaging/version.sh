#!/bin/sh
# version.sh [deb|rpm|apk] prints the version of the checkout, for an archive or in a package's syntax.
#
# Only a clean checkout of a tag gets the tag's version. Anything else also gets the commit's time in
# UTC, as in 0.1.0+git20260102030405.abc1234, and so sorts by time between that tag and the next.
set -eu

# Builds before the first tag must sort after installed packages of the form 0.0.1~dev-HASH.
last=$(git describe --tags --abbrev=0 --match 'v*' 2>/dev/null || echo v0.0.1)
version=${last#v}
if [ "$(git describe --tags --always --dirty --match 'v*')" != "$last" ]; then
	version=$version+git$(TZ=UTC git log -1 --no-show-signature --abbrev=7 --date=format-local:%Y%m%d%H%M%S --format=%cd.%h)
fi

case ${1:-} in
deb | rpm) echo "$version" | tr - '~' ;;
# A suffix in apk is a known word and a number, as in 0.1.0_rc1_git20260102030405.
apk) echo "$version" | sed -E 's/-([a-z]+)\.?/_\1/; s/\+(git[0-9]+).*/_\1/' ;;
*) echo "$version" ;;
esac
