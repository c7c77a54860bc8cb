#!/bin/bash
# deb.sh BINARY LICENSES ARCH FILE builds a Debian package from the server binary, the LICENSES
# directory and config/debian. release.sh calls it with VERSION and SOURCE_DATE_EPOCH set.
set -euo pipefail
cd "$(dirname "$0")/../.."

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"

install -D -m 755 "$1" "$root/usr/bin/metastore"
install -D -m 644 config/debian/metastore.env "$root/etc/metastore.env"
install -D -m 644 config/debian/metastore.service "$root/lib/systemd/system/metastore.service"
install -D -m 644 LICENSE "$root/usr/share/doc/metastore/copyright"
install -m 644 "$2"/* "$root/usr/share/doc/metastore"
for page in CHANGELOG.md docs/*.md docs/*/*.md docs/images/*; do install -D -m 644 "$page" "$root/usr/share/doc/metastore/$page"; done
size=$(du -sk --apparent-size "$root/usr/bin/metastore" | cut -f1)

install -D -m 755 -t "$root/DEBIAN" config/debian/{postinst,prerm,postrm}
echo /etc/metastore.env >"$root/DEBIAN/conffiles"
(cd "$root" && find lib usr -type f | sort | xargs md5sum) >"$root/DEBIAN/md5sums"
# Debian sorts 1.0.0~rc.1 before 1.0.0.
printf 'Version: %s\nArchitecture: %s\nInstalled-Size: %s\n' "${VERSION/-/\~}" "$3" "$size" | cat config/debian/control - >"$root/DEBIAN/control"
find "$root" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$4" >/dev/null
