# shellcheck shell=bash
# Functions for the other scripts, which source this file.

# shellcheck disable=SC2034 # read by the scripts that source this file
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
umask 022 # weir's proxies run as other users, and read what the scripts build
# The links to the programs that scripts/setup has unpacked instead of installing them.
tools=${WEIR_CACHE:-/var/cache/weir}/bin
[[ $tools == /* ]] || tools=$PWD/$tools
[[ :$PATH: == *":$tools:"* ]] || PATH=$tools:$PATH:/usr/sbin:/sbin
# The commands node and npm that scripts/build.d/fetch-node installs.
pinned_node=$root/packaging/node/node_modules/.bin

# say TEXT: prints a progress message.
say() { printf '\e[1m==> %s\e[0m\n' "$*"; }

# warn TEXT: prints a problem after which the script continues.
warn() { printf '\e[33mwarning: %s\e[0m\n' "$*" >&2; }

# fail TEXT [ADVICE…]: prints an error and advice, one line each, and exits with 1.
fail() {
  printf '\e[31merror: %s\e[0m\n' "$1" >&2
  shift
  if (($#)); then printf '       %s\n' "$@" >&2; fi
  exit 1
}

# has COMMAND…: whether all these commands are installed.
has() {
  local program
  for program in "$@"; do command -v "$program" >/dev/null 2>&1 || return 1; done
}

# need_root [ARGUMENT…]: fails unless the script runs as root. The arguments are those of the script.
need_root() {
  [[ $EUID == 0 ]] || fail "$(basename "$0") must run as root" "run it again: sudo $(env | grep '^WEIR_' | tr '\n' ' ')$0 $*"
}

has_pinned_node() { cmp -s "$root/packaging/node/package-lock.json" "$pinned_node/../.installed"; }

# find_npm: puts any npm on the PATH, or fails. sudo hides that of nvm, and WSL adds that of Windows, which has no `node`.
find_npm() {
  local folder home
  if has node npm; then return; fi
  home=$(getent passwd "${SUDO_USER:-$EUID}" | cut -d : -f 6)
  while read -r folder; do
    if [[ -x $folder/node && -x $folder/npm ]]; then PATH=$folder:$PATH && return; fi
  done < <(echo "$pinned_node" && printf '%s\n' "$home"/{.nvm,.config/nvm}/versions/node/*/bin | sort -rV)
  return 1
}

# need_node: puts the pinned Node.js first on the PATH. Without it, fails unless this machine has Node 26 or newer.
need_node() {
  if has_pinned_node; then
    [[ $PATH == "$pinned_node":* ]] || PATH=$pinned_node:$PATH
    return 0
  fi
  has node npm || fail "node and npm are not on the PATH" "run: sudo scripts/setup --no-docker"
  node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' ||
    fail "Node $(node --version) is older than 26" "run: sudo scripts/setup --no-docker"
}

# need_readable_clone: fails if the proxies could not read their code, as after a clone with umask 027. They need no access
# to the folders above.
need_readable_clone() {
  [[ -z $(find "$root"/{,package.json,dist,node_modules} -maxdepth 0 ! -perm -o=r 2>/dev/null) ]] ||
    fail "weir's proxies run as other users, which cannot read this clone" "allow it: chmod -R o+rX $(printf %q "$root")"
}

has_docker_desktop() { [[ -d /opt/docker-desktop || -d /mnt/wsl/docker-desktop ]]; }
has_static_busybox() { has busybox && ! ldd "$(command -v busybox)" &>/dev/null; }

# has_static_libc: whether features/cni/relay.c can be linked. Debian has the library in a folder for the architecture.
has_static_libc() { [[ -e /usr/lib/$HOSTTYPE-linux-gnu/libc.a || -e /usr/lib64/libc.a || -e /usr/lib/libc.a ]]; }

# need_compiler: sets `clang`, to WEIR_CLANG if that is set. Fails with one line that names all packages that are missing to
# compile the BPF programs.
need_compiler() {
  local packages=()
  clang=${WEIR_CLANG:-clang-14}
  has "$clang" || clang=${WEIR_CLANG:-clang}
  has "$clang" || packages+=("$clang")
  [[ -e /usr/include/linux/bpf.h ]] || packages+=(linux-libc-dev)
  [[ -e /usr/include/bpf/bpf_helpers.h ]] || packages+=(libbpf-dev)
  has_static_libc || packages+=(libc6-dev)
  has ld || packages+=(binutils)
  ((${#packages[@]} == 0)) || fail "weir cannot be built without ${packages[*]} (apt-get install ${packages[*]})"
}

# restore_owner PATH…: gives files that root created in the checkout to the owner of the checkout.
restore_owner() {
  local path
  for path in "$@"; do
    if [[ $EUID == 0 && -e $path ]]; then chown -R --reference="$root" "$path"; fi
  done
}

# read_architecture ARGUMENT…: sets `architecture` from a leading `--arch NAME`, and `arguments` to the others. The default is
# `native`, this machine's. Also sets `machine` to the kernel's name of it.
# shellcheck disable=SC2034 # read by the scripts that source this file
read_architecture() {
  native=${HOSTTYPE/x86_64/amd64} native=${native/aarch64/arm64}
  architecture=$native arguments=("$@")
  if [[ ${1:-} == --arch ]]; then architecture=${2:-} arguments=("${@:3}"); fi
  case $architecture in
  amd64) machine=x86_64 ;;
  arm64) machine=aarch64 ;;
  *) fail "weir cannot be built for the architecture \"$architecture\"" "use --arch amd64 or --arch arm64" ;;
  esac
}

# read_release: sets `version`, and exports the time that all delivered files get.
# shellcheck disable=SC2034 # read by the scripts that source this file
read_release() {
  need_node
  version=$(node -p 'require(process.argv[1]).version' "$root/package.json")
  SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || stat -c %Y "$root/package.json")}
  export SOURCE_DATE_EPOCH
}

# pack ARGUMENT…: writes a tar archive to standard output that is the same for the same files.
pack() { tar --create --format=gnu --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" "$@"; }

# copy_tree DIR: puts the tree of scripts/package.d/assemble for `architecture` into the new folder DIR. scripts/release builds it once
# for all forms, and names it in WEIR_TREE.
copy_tree() {
  if [[ -n ${WEIR_TREE:-} ]]; then cp -a "$WEIR_TREE" "$1"; else "$root/scripts/package.d/assemble" --arch "$architecture" "$1" >&2; fi
}

# read_cache: sets `cache` to the folder for downloads: WEIR_CACHE, by default /var/cache/weir or ~/.cache/weir.
# shellcheck disable=SC2034 # read by the scripts that source this file
read_cache() {
  if [[ $EUID == 0 ]]; then cache=${WEIR_CACHE:-/var/cache/weir}; else cache=${WEIR_CACHE:-$HOME/.cache/weir}; fi
}

# download_pinned FILE CHECKSUM TARGET: downloads a file of packaging/programs.json, and fails unless it has its checksum.
download_pinned() {
  local snapshot download=(curl --fail --silent --location --retry 2 --output "$3")
  snapshot=$(node -p 'require(process.argv[1]).snapshot' "$root/packaging/programs.json")
  # Debian's mirrors drop a version when it has a successor.
  "${download[@]}" "http://deb.debian.org/$1" || "${download[@]}" "https://snapshot.debian.org/archive/${1%%/*}/$snapshot/${1#*/}" ||
    fail "${1##*/} could not be downloaded from deb.debian.org or snapshot.debian.org" \
      "check the network, or pin the present versions: scripts/update-pins"
  [[ $(sha256sum <"$3") == "$2  -" ]] || fail "${1##*/} does not have the checksum of packaging/programs.json"
}
