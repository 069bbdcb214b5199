#!/bin/bash
# download.sh CACHE PACKAGE: fetches all that the sandbox needs, because it has no route out. Skips what CACHE has.
set -euo pipefail
cache=$1 package=$2 debian=$1/debian
mkdir -p "$cache"

[ -e "$cache/tools/bin/traefik" ] ||
  micromamba create -qy -p "$cache/tools" -c conda-forge kubernetes-server=1.34 kubernetes-client=1.34 \
    kubernetes-helm etcd coredns traefik
[ -e "$cache/node/bin/node" ] || micromamba create -qy -p "$cache/node" -c conda-forge nodejs=26

# A Debian with Node.js. systemd boots in it, and it stands in for the base image, so that no registry is needed.
if [ ! -e "$debian" ]; then
  rm -rf --one-file-system "$debian.new"
  mmdebstrap --variant=minbase --include=systemd,systemd-sysv,dbus,procps,ca-certificates,libstdc++6 bookworm "$debian.new"
  mv "$debian.new" "$debian"
fi
if [ ! -L "$debian/usr/bin/node" ]; then
  cp -a "$cache"/node/{bin,lib} "$debian/usr/local/"
  grep -q ^node: "$debian/etc/passwd" || chroot "$debian" useradd --create-home --uid 1000 node
  # apt and npm install from folders.
  mkdir -p "$debian/mirror"
  (cd "$debian/mirror" && apt-get download tini && dpkg-scanpackages . > Packages)
  echo 'deb [trusted=yes] file:/mirror ./' > "$debian/etc/apt/sources.list"
  printf '%s\n' offline=true cache=/npm-cache "registry=$(npm config get registry)" > "$debian/root/.npmrc"
  ln -s ../local/bin/node "$debian/usr/bin/node"
fi

dependencies=$(npm pkg get dependencies optionalDependencies peerDependencies)
if [ "$dependencies" != "$(cat "$cache/dependencies" 2>/dev/null)" ]; then
  kafka=@platformatic/kafka@$(node -p "require('./package.json').peerDependencies['@platformatic/kafka']")
  PATH=$cache/node/bin:$PATH npm install --global --prefix "$cache/trial" --cache "$debian/npm-cache" "$package" "$kafka"
  rm -rf "$cache/trial" "$cache/images"
  echo "$dependencies" > "$cache/dependencies"
fi
