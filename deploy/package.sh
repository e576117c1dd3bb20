#!/usr/bin/env bash
# Builds an archive and a Debian package with the stripped program, for the architecture of this machine.
#
#     deploy/package.sh [PROGRAM]
#
# Without PROGRAM it builds raftwire-etcd first, with the profile fastest. The files go to the folder OUT, by default target/dist.
# It needs Debian's package dpkg-dev.
set -euo pipefail
umask 022

fail() {
    echo "package.sh: $*" >&2
    exit 1
}

[ $# -le 1 ] || fail "usage: package.sh [PROGRAM]"
for tool in strip dpkg-deb dpkg-shlibdeps; do
    command -v "$tool" >/dev/null || fail "$tool is missing. Install Debian's package dpkg-dev"
done
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
out=$(realpath -m "${OUT:-$target/dist}")
if [ $# -eq 0 ]; then
    cargo build --locked --profile fastest --manifest-path "$root/Cargo.toml" --target-dir "$target" -p raftwire-etcd
fi
program=$(realpath -m -- "${1:-$target/fastest/raftwire-etcd}")
version=$("$program" --version | sed -n 's/^raftwire-etcd //p') || true
[ -n "$version" ] || fail "$program is not the program raftwire-etcd"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"
cd "$work"

name=raftwire-etcd-$version-linux-$(uname -m)
install -D -m 644 -t "$name" "$root"/LICENSE-* "$root/deploy/raftwire-etcd.service" "$root/docs/flags.md"
install -s "$program" "$name/raftwire-etcd"
tar --create --gzip --sort=name --owner=0 --group=0 --numeric-owner --file "$out/$name.tar.gz" "$name"

install -D -t deb/usr/bin "$name/raftwire-etcd"
install -D -m 644 -t deb/lib/systemd/system "$name/raftwire-etcd.service"
install -D -m 644 -t deb/usr/share/doc/raftwire-etcd "$name/flags.md"
cat "$name"/LICENSE-* >deb/usr/share/doc/raftwire-etcd/copyright
mkdir deb/DEBIAN
# dpkg-shlibdeps runs only in a folder that has this file.
install -D /dev/null debian/control
libraries=$(dpkg-shlibdeps -O deb/usr/bin/raftwire-etcd)
cat >deb/DEBIAN/control <<END
Package: raftwire-etcd
Version: ${version/-/\~}
Architecture: $(dpkg --print-architecture)
Maintainer: ${MAINTAINER:-The raftwire maintainers <maintainers@raftwire.invalid>}
Installed-Size: $(du -sk deb | cut -f 1)
Depends: ${libraries#shlibs:Depends=}, passwd
Suggests: etcd-client
Section: net
Priority: optional
Description: member of an etcd cluster, with etcd's flags, API and files
 The package can be installed next to etcd-server. It starts no service.
END
# The package neither starts nor restarts the member. The operator does that for one member at a time.
install /dev/stdin deb/DEBIAN/postinst <<'END'
#!/bin/sh
set -e
getent passwd etcd >/dev/null || useradd --system --user-group --home-dir /var/lib/etcd --shell /usr/sbin/nologin etcd
[ ! -d /run/systemd/system ] || systemctl daemon-reload
END
# A removal stops the member, and keeps its data and its user.
install /dev/stdin deb/DEBIAN/prerm <<'END'
#!/bin/sh
set -e
[ "$1" != remove ] || [ ! -d /run/systemd/system ] || systemctl disable --now raftwire-etcd.service
END
dpkg-deb --root-owner-group -Zgzip -z6 --build deb "$out" >/dev/null
ls -1 "$out/$name.tar.gz" "$out/raftwire-etcd_${version/-/\~}"_*.deb
