# shellcheck shell=bash disable=SC2154 # scripts/fetch sets root, name, dir and work
# The recipes of scripts/fetch for Debian's packages. apt verifies their signatures, and only downloads them: installed,
# they would start services on this machine, or filter its traffic.

# mirror: prints WEIR_DEBIAN_MIRROR, or the mirror of Debian in this machine's apt sources, or Debian's own.
mirror() {
  local own
  # Many vendors also have a repository called /debian, so its label decides.
  # shellcheck disable=SC2016 # a field of apt
  own=$(env -u APT_CONFIG apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 2>/dev/null | grep -m 1 '^http') || true
  own=${own%/}
  echo "${WEIR_DEBIAN_MIRROR:-${own:-http://deb.debian.org/debian}}"
}

# use_suite SUITE: from now on, apt has only this suite, and no installed package. Of this machine, it keeps the proxies.
use_suite() {
  local apt=$work/apt-$1 keyring=/usr/share/keyrings/debian-archive-keyring.gpg url
  has apt-get dpkg-deb || refuse "apt-get is not installed"
  [[ -e $keyring ]] || refuse "$keyring is missing; install debian-archive-keyring"
  mkdir -p "$apt"/{etc/{apt.conf,preferences,trusted.gpg}.d,state/lists/partial,cache/archives/partial}
  : >"$apt/status"
  cat >"$apt/apt.conf" <<CONFIG
Dir "$apt";
Dir::Etc "$apt/etc";
Dir::Etc::Main "/dev/null";
Dir::Etc::Parts "$apt/etc/apt.conf.d";
Dir::State "$apt/state";
Dir::State::status "$apt/status";
Dir::Cache "$apt/cache";
APT::Sandbox::User "root";
Acquire::Languages "none";
Acquire::Check-Valid-Until "false"; // the mirror may be outdated; signatures and hashes are verified anyway
Acquire::Check-Date "false";
CONFIG
  apt-config dump | grep -iE '^Acquire::.*proxy' >>"$apt/apt.conf" || true
  export APT_CONFIG=$apt/apt.conf
  # Debian moves old suites to its archive
  for url in "$(mirror)" http://archive.debian.org/debian; do
    echo "deb [signed-by=$keyring] $url $1 main" >"$apt/etc/sources.list"
    if apt-get update -qq --error-on=any; then return; fi
  done
  echo "$(mirror) has no suite $1; WEIR_DEBIAN_MIRROR sets another mirror"
  return 1
}

# download PACKAGE…: downloads packages, and those of their dependencies that are not installed.
download() {
  mkdir -p "$work/debs/partial"
  apt-get install -y -qq --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 \
    -o APT::Sandbox::User=root -o "Dir::Cache::archives=$work/debs" "$@"
}

# download_only PACKAGE…: downloads packages without their dependencies.
download_only() { mkdir -p "$work/debs" && (cd "$work/debs" && apt-get download -qq "$@"); }

# with_lists COMMAND…: runs a command, and if it fails, once more after an update of apt's lists.
with_lists() { "$@" || { apt-get update -qq && "$@"; }; }

# extract FOLDER: unpacks the packages that were downloaded.
extract() {
  local package
  for package in "$work"/debs/*.deb; do dpkg-deb -x "$package" "$1"; done
}

# version_of PACKAGE: prints the version that apt offers, or nothing.
version_of() { apt-cache policy "$1" | sed -n 's/^  Candidate: //p' | grep -v '(none)' || true; }

# from_debian SUITE PACKAGE…: packages with all their dependencies. The suite `local` is this machine's, and leaves out the
# dependencies that are installed.
from_debian() {
  has apt-get dpkg-deb || refuse "apt-get is not installed"
  if [[ $1 != local ]]; then use_suite "$1"; fi
  with_lists download "${@:2}" || refuse "apt-get could not download ${*:2}"
  extract "$dir"
  case $name in
  firewalls) configure_firewalls ;;
  haproxy-*) wrap_haproxy ;;
  esac
}

# from_commands NAME…: makes these programs of the earlier rows run where they are, and links them into the folder commands.
from_commands() {
  local command program loader libraries
  has patchelf || refuse "patchelf is not installed; run scripts/setup"
  loader=$(find "$dir" -type f -name 'ld-linux*' -print -quit)
  libraries=$(find "$dir" -maxdepth 4 -name 'lib*.so.*' -printf '%h\n' | sort -u | paste -sd :)
  mkdir "$dir/commands"
  for command in "$@"; do
    program=$(find "$dir" -maxdepth 3 -path "*bin/$command" -exec realpath {} \; -quit)
    [[ $program == "$dir"/* ]] || refuse "the packages have no program $command"
    if [[ -n $loader || $(ldd "$program" 2>&1) == *'not found'* ]]; then
      # Unlike RUNPATH, RPATH also counts for what libraries load, unless those have a RUNPATH themselves.
      patchelf --force-rpath --set-rpath "$libraries" "$program"
      find "$dir" -type f \( -name 'libLLVM*.so*' -o -name 'libclang-cpp.so*' \) -exec patchelf --remove-rpath {} +
    fi
    if [[ -n $loader ]]; then patchelf --set-interpreter "$loader" "$program"; fi
    ln -s "$program" "$dir/commands/$command"
  done
}

# from_depends: the files of the packages that weir's Debian package depends on, and that this machine lacks.
from_depends() {
  has apt-get || refuse "apt-get is not installed"
  mkdir -p "$dir/partial"
  # shellcheck disable=SC2046 # one package a word
  with_lists apt-get install -y -qq --download-only --no-upgrade --no-install-recommends -o Debug::NoLocking=1 \
    -o APT::Sandbox::User=root -o "Dir::Cache::archives=$dir" $(weir_depends) || refuse "apt-get could not download them"
}

# configure_firewalls: does what the installation of ufw and firewalld would do.
configure_firewalls() {
  local actions=$dir/usr/share/polkit-1/actions/org.fedoraproject.FirewallD1
  if [[ -d $dir/lib ]]; then cp -a "$dir/lib" "$dir/usr/"; fi
  cp "$actions.server.policy.choice" "$actions.policy"
  cp "$dir"/usr/share/ufw/{iptables/*.rules,ufw.conf} "$dir/etc/ufw/"
}

# wrap_haproxy: writes the command `haproxy`, which runs the program with the libraries of its suite.
wrap_haproxy() {
  local loader
  loader=$(find "$dir" -type f -name 'ld-linux*' -print -quit)
  printf '#!/bin/bash\nexec %q --library-path %q %q "$@"\n' "$loader" "${loader%/*}" "$dir/usr/sbin/haproxy" >"$dir/haproxy"
  chmod 755 "$dir/haproxy"
}

# from_kernel SUITE PACKAGE: a kernel for amd64. For a package like linux-image-amd64, it is the kernel that it depends on.
from_kernel() {
  local kernel
  [[ $HOSTTYPE == x86_64 ]] || refuse "$2 runs only on amd64"
  use_suite "$1"
  kernel=$(apt-cache depends --important "$2" | grep -oP 'Depends: \Klinux-image-.*' || echo "$2")
  download_only "$kernel" || refuse "apt-get could not download $kernel"
  extract "$dir"
  # Before Debian 13, the modules are not below /usr.
  if [[ -d $dir/lib/modules ]]; then mkdir -p "$dir/usr/lib" && mv "$dir/lib/modules" "$dir/usr/lib"; fi
  depmod -b "$dir/usr" "$(ls "$dir/usr/lib/modules")" || refuse "depmod has failed; it is in the package kmod"
}

# from_dockerd MAJOR SUITE…: dockerd with its client, containerd, runc and Compose, from the first suite that has this
# version. Tests mount its usr over /usr, so it also has the C library if this machine's is older.
from_dockerd() {
  local suite version='' libc folder packages=(docker.io docker-cli docker-compose containerd runc)
  for suite in "${@:2}"; do
    if use_suite "$suite"; then version=$(version_of docker.io); fi
    if [[ $version == "$1".* ]]; then break; fi
  done
  [[ $version == "$1".* ]] || refuse "$(mirror) has no dockerd $1 in ${*:2}; WEIR_DEBIAN_MIRROR sets another mirror"
  if [[ -n $(version_of tini-static) ]]; then packages+=(tini-static); else packages+=(tini); fi
  libc=$(dpkg-query -W -f '${Version}' libc6 2>/dev/null || echo 0)
  if dpkg --compare-versions "$libc" lt "$(version_of libc6)"; then packages+=(libc6 libgcc-s1 libseccomp2); fi
  download_only "${packages[@]}" || refuse "apt-get could not download dockerd $version"
  for folder in bin sbin lib lib64; do mkdir -p "$dir/usr/$folder" && ln -s "usr/$folder" "$dir/$folder"; done
  extract "$dir"
  rm -rf "${dir:?}/usr/share"
  echo "$version" >"$dir/version"
}

# weir_depends: prints the packages that weir's Debian package depends on.
weir_depends() { sed -n 's/ ([^)]*)//g; s/,//g; s/^Depends: //p' "$root/packaging/debian/control"; }

# bootstrap SUITE OPTION…: runs mmdebstrap.
bootstrap() {
  [[ $EUID == 0 ]] || refuse "a Debian system can be unpacked only by root"
  has mmdebstrap || refuse "mmdebstrap is not installed; run scripts/setup --long"
  # The index of testing expires after a week, and a mirror may be older. Its signature is still checked.
  mmdebstrap --quiet --aptopt='Acquire::Languages "none"' --aptopt='Acquire::Check-Valid-Until "false"' \
    "${@:2}" "$1" "$dir" "$(mirror)" ||
    refuse "mmdebstrap could not unpack $1 from $(mirror); WEIR_DEBIAN_MIRROR sets another mirror"
}

# from_system SUITE PACKAGE…: a minimal Debian with these packages and Docker's client. The packages that weir depends on
# are not installed, but apt has them and nftables in its cache, so that the tests need no network.
from_system() {
  # shellcheck disable=SC2016 # mmdebstrap's shell expands $1, the folder
  bootstrap "$1" --variant=apt --skip=cleanup/apt --include="${*:2}" \
    --customize-hook='chroot "$1" sh -c "command -v docker || apt-get install -y docker-cli"' \
    --customize-hook="chroot \"\$1\" apt-get install -y --download-only nftables $(weir_depends)"
}

# from_clean SUITE PACKAGE…: a minimal Debian with only these packages.
from_clean() { bootstrap "$1" --variant=minbase --include="${*:2}"; }

# from_arm64 SUITE PACKAGE…: the files of a Debian for arm64 with these packages and those that weir depends on. No program
# of it runs here.
from_arm64() {
  has depmod || refuse "depmod is not installed; run scripts/setup --release"
  bootstrap "$1" --variant=extract --architectures=arm64 --include='?essential' --include="${*:2} $(weir_depends)"
  depmod -b "$dir/usr" "$(ls "$dir/usr/lib/modules")"
}
