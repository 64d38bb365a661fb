#!/usr/bin/env bash
# Builds CPython with musl into the folder $1, from Debian's sources: neither Debian nor conda-forge has such a Python.
set -euo pipefail
prefix=$1
"$(dirname "$0")/../../.ci/need" musl-gcc:musl-tools make xz:xz-utils perl
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# The machine's own mirror, with lists that leave those of the machine alone.
mkdir -p lists/partial
# shellcheck disable=SC2016 # apt fills in these fields
apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Label: Debian' 'Identifier: Packages' | sort -u >sources.list
mirror=$(awk 'NR == 1 { print $2 }' sources.list)
echo "deb $mirror trixie main" >>sources.list
apt=(apt-get -q -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work")
"${apt[@]}" update
package=$(apt-cache depends python3 | sed -n 's/^ *Depends: \(python3\.[0-9]*\)$/\1/p')
"${apt[@]}" source --download-only "$package" zlib openssl
# Debian 12 has musl 1.2.3, which crashes on the packed relocations in current wheels. So that of Debian 13 runs this Python.
"${apt[@]}" download musl/trixie
mkdir -p "$prefix"
dpkg-deb --extract musl_*.deb "$prefix/musl"
mkdir python zlib openssl
tar -xf python3*.orig.tar.?z -C python --strip-components 1
tar -xf zlib*.orig.tar.*z* -C zlib --strip-components 1
tar -xf openssl*.orig.tar.gz -C openssl --strip-components 1

# Debian's musl-gcc names glibc's platform, which Python's build refuses.
cat >cc <<'SCRIPT'
#!/bin/sh
case $1 in *-print-multiarch) echo x86_64-linux-musl ;; *) exec musl-gcc "$@" ;; esac
SCRIPT
chmod +x cc
export CC=$work/cc
(cd zlib && CFLAGS='-O1 -fPIC' ./configure --static --prefix "$work/libs" && make install)
# Optimizing takes four times as long. musl comes without the kernel's headers, which engines and secure memory need.
(cd openssl && ./Configure linux-x86_64 -O0 -fPIC --prefix="$work/libs" --libdir=lib \
  no-{shared,tests,asm,engine,secure-memory,legacy,cmp,cms,ts,ct,srp,sm2,sm3,sm4,aria,camellia} && make -j 2 install_dev)
cd python
# Without pkg-config, no library of glibc's is picked up.
./configure --prefix "$prefix" --without-ensurepip --disable-test-modules --with-pkg-config=no \
  --with-openssl="$work/libs" OPT='-O0 -DNDEBUG' CPPFLAGS="-I$work/libs/include" LDFLAGS="-L$work/libs/lib"
make -j 2
make install COMPILEALL_OPTS='-x .'
