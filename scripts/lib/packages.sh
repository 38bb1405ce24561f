# shellcheck shell=bash disable=SC2154 # say.sh sets root and tools
# Functions of scripts/setup that get packages with apt or dnf. It first collects what is missing, and then gets it all:
#
#   want iproute2 iproute has ip
#   want_unpacked haproxy haproxy has haproxy
#   get_wanted

manager=''
if has apt-get && [[ -e /etc/debian_version ]]; then manager=apt; elif has dnf; then manager=dnf; fi
wanted_packages=() wanted_peers=() has_new_lists=0

# want DEBIAN[|ALTERNATIVE] FEDORA TEST…: notes a package unless the test command succeeds. A system has none if its name is -.
want() {
  local package=$1
  if [[ $manager == dnf ]]; then package=$2; fi
  [[ $package == - ]] || "${@:3}" &>/dev/null || wanted_packages+=("$package")
}

# want_unpacked PEER FEDORA TEST…: the same for a program that apt must not install, and that is a row of test/peers.txt.
# dnf can install it, because Fedora neither starts nor enables the service of such a package.
want_unpacked() {
  if [[ $manager != apt ]]; then want "$@"; else "${@:3}" &>/dev/null || wanted_peers+=("$1"); fi
}

is_installed() {
  # shellcheck disable=SC2016 # a field of dpkg-query
  if [[ $manager == apt ]]; then [[ $(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null) == installed ]]; else
    rpm --query "$1" &>/dev/null
  fi
}

is_offered() { [[ $manager == apt && $(LC_ALL=C apt-cache policy "$1" 2>/dev/null) == *'Candidate: '[0-9]* ]]; }

# first_offered PACKAGE[|ALTERNATIVE]: prints the first of these that apt has. Fails for a name that only another package
# provides: on Ubuntu, chromium would install a snap.
first_offered() {
  local package
  for package in ${1//|/ }; do
    if is_offered "$package"; then echo "$package" && return; fi
  done
  echo "apt has no package ${1//|/ or }" >&2
  return 1
}

# install_packages PACKAGE…: installs all or none. It fails if that would remove or replace another package.
install_packages() {
  local each packages=()
  if [[ $manager == dnf ]]; then
    dnf install --assumeyes --quiet --setopt=install_weak_deps=False --setopt=obsoletes=False "$@"
    return
  fi
  for each in "$@"; do packages+=("$(first_offered "$each")") || return; done
  # Ubuntu's needrestart would restart the user's services. On a new machine, automatic updates often hold the lock.
  DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install -y -qq --no-install-recommends --no-remove --no-upgrade \
    -o DPkg::Lock::Timeout=600 "${packages[@]}"
}

# install_each PACKAGE…: installs as many as possible. Fails with a warning for each of the others.
install_each() {
  local package output code=0
  say "installing ${*//|/ or }"
  if [[ $manager == apt ]] && ((!has_new_lists++)); then apt-get update -qq &>/dev/null || true; fi
  if install_packages "$@" &>/dev/null </dev/null; then return; fi
  for package in "$@"; do
    if output=$(install_packages "$package" 2>&1 </dev/null); then continue; fi
    warn "${package%%|*} could not be installed: $(grep -m 1 '^E: ' <<<"$output" || tail -n 1 <<<"$output")"
    code=1
  done
  return "$code"
}

# link_tool PROGRAM: puts a program on the PATH of all scripts. Does nothing for an empty path, or without root.
link_tool() {
  if [[ -n $1 && $EUID == 0 ]]; then mkdir -p "$tools" && ln -sf "$1" "$tools/" && hash -r; fi
}

# get_wanted: gets what has been noted. Fails with a warning if some of it cannot be had.
get_wanted() {
  local peer folder program code=0 packages=("${wanted_packages[@]}") peers=("${wanted_peers[@]}")
  local names=("${packages[@]%%|*}" "${peers[@]}")
  wanted_packages=() wanted_peers=()
  if ((${#names[@]} == 0)); then return 0; fi
  if [[ -z $manager ]]; then warn "there is neither apt nor dnf to install ${names[*]}" && return 1; fi
  if [[ $EUID != 0 ]]; then warn "only root can install ${names[*]}; run this with sudo" && return 1; fi
  if ((${#packages[@]})); then install_each "${packages[@]}" || code=1; fi
  for peer in "${peers[@]}"; do
    say "unpacking $peer into ${tools%/*}"
    if folder=$("$root/scripts/fetch" "$peer"); then
      for program in "$folder"/commands/*; do link_tool "$program"; done
    else
      code=1
    fi
  done
  return "$code"
}
