#!/bin/sh
# image-base.sh DIR: writes DIR/base, the files of the image that are not ours. They are BusyBox and Mozilla's CA certificates, from
# Debian's packages, with their licences. It needs apt-get and its package lists, but not root.
set -eu
base=$(realpath "$1")/base
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get download -qq busybox-static ca-certificates
for package in *.deb; do dpkg-deb --extract "$package" unpacked; done

licences=new/usr/share/licenses
install -D "$(find unpacked -path '*bin/busybox')" new/usr/bin/busybox
install -D -m 644 unpacked/usr/share/doc/busybox-static/copyright $licences/busybox/copyright
install -m 644 /usr/share/common-licenses/GPL-2 $licences/busybox/
version=$(dpkg-deb --field busybox-static_*.deb Version)
echo "This is the unchanged program of the package busybox-static $version. Its source: https://snapshot.debian.org/package/busybox/" \
  > $licences/busybox/SOURCE
install -D -m 644 unpacked/usr/share/doc/ca-certificates/copyright $licences/ca-certificates/copyright
# The bundle of this machine may also have private authorities.
mkdir -p new/etc/ssl/certs
awk 1 unpacked/usr/share/ca-certificates/mozilla/*.crt > new/etc/ssl/certs/ca-certificates.crt
chmod -R go=rX new
rm -rf "$base"
mv new "$base"
