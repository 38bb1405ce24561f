# shellcheck shell=bash disable=SC2154 # scripts/fetch sets dir and work
# The recipe of scripts/fetch for the root folder of the lab's container images. A change of its code makes a new one.

# from_servers PACKAGE…: programs of these packages, of Python and of PostgreSQL, all of this machine's suite, and this
# machine's busybox, curl and iptables.
from_servers() {
  local from=$work/packages/usr
  [[ $EUID == 0 ]] || refuse "the image can be made only by root"
  has apt-get dpkg-deb || refuse "apt-get is not installed"
  has busybox curl iptables || refuse "busybox, curl or iptables is missing; run scripts/setup"
  with_lists download_servers "$@" || refuse "apt-get could not download the packages; check /etc/apt/sources.list"
  extract "$work/packages"
  mkdir -p "$dir"/{bin,dev,etc,tmp,www,run/postgresql,usr/{lib,share},var/log/nginx,var/lib/{nginx,postgresql}}
  ln -s ../run "$dir/var/run"
  chmod 1777 "$dir/tmp"
  add_busybox
  add "$(command -v curl)" "$from"/sbin/{nginx,dnsmasq,unbound,named} "$from"/bin/{socat,dig,redis-cli,redis-check-rdb}
  mv "$dir/bin/redis-check-rdb" "$dir/bin/redis-server" # the same program; it acts by its name
  add_python
  add_iptables
  add_postgres
  add_accounts
}

download_servers() {
  local postgres python
  postgres=$(apt-cache depends postgresql 2>/dev/null | grep -oE 'postgresql-[0-9]+' | head -n 1)
  python=$(apt-cache depends python3-minimal 2>/dev/null | grep -oE 'python3[.0-9]+-minimal' | head -n 1)
  [[ -n $postgres && -n $python ]] && download "$@" "$python" "lib$python" "$postgres" "${postgres/-/-client-}"
}

# add FILE…: copies programs into bin, and the libraries that they need.
add() {
  local file
  for file in "$@"; do
    cp "$file" "$dir/bin/"
    copy_libraries "$file"
  done
}

# copy_libraries FILE: copies the libraries of a program to the same path in the image.
copy_libraries() {
  local library path
  while read -r library; do
    path=${library#"$work/packages"}
    # The image has no ld.so.conf, by which this machine may find a library elsewhere.
    [[ $path == /lib* || $path == /usr/lib* ]] || path=/lib/$HOSTTYPE-linux-gnu/${path##*/}
    mkdir -p "$dir/${path%/*}"
    cp -Ln "$library" "$dir/$path"
  done < <(LD_LIBRARY_PATH=$(echo "$from"/lib/*-linux-gnu*) ldd "$1" 2>/dev/null | grep -oE '/[^ ]+' || true)
}

add_busybox() {
  local applet
  cp "$(command -v busybox)" "$dir/bin/busybox"
  busybox --list | grep -vxE 'busybox|wget' | while read -r applet; do ln -s busybox "$dir/bin/$applet"; done
}

add_python() {
  add "$from"/bin/python3.*
  ln -s "$(basename "$from"/bin/python3.*)" "$dir/bin/python3"
  cp -r "$from"/lib/python3.* "$dir/usr/lib/"
  rm -rf "$dir"/usr/lib/python3.*/config-*
}

add_iptables() {
  local program extensions
  program=$(readlink -f "$(command -v iptables)")
  add "$program"
  ln -s "$(basename "$program")" "$dir/bin/iptables"
  extensions=$(dirname "$(find /usr/lib -name libxt_conntrack.so -print -quit)")
  mkdir -p "$dir$extensions"
  cp "$extensions"/libxt_{conntrack,standard,tcp,udp}.so "$dir$extensions/"
}

# add_postgres: keeps PostgreSQL's folders, because it finds its files relative to its program.
add_postgres() {
  local postgres program
  cp -r "$from/lib/postgresql" "$dir/usr/lib/"
  cp -r "$from/share/postgresql" "$dir/usr/share/"
  postgres=$(echo "$dir"/usr/lib/postgresql/*)
  rm -rf "$postgres"/lib/{bitcode,pgxs,llvmjit*} "$dir"/usr/share/postgresql/*/man
  for program in "$postgres"/bin/*; do
    copy_libraries "$program"
    ln -s "${program#"$dir"}" "$dir/bin/"
  done
  chown 70:70 "$dir"/{run,var/lib}/postgresql
}

add_accounts() {
  cat >"$dir/etc/passwd" <<'USERS'
root:x:0:0::/:/bin/sh
nobody:x:65534:65534::/:/bin/sh
postgres:x:70:70::/var/lib/postgresql:/bin/sh
USERS
  printf 'root:x:0:\nnogroup:x:65534:\npostgres:x:70:\n' >"$dir/etc/group"
  echo 'hosts: files dns' >"$dir/etc/nsswitch.conf"
}
