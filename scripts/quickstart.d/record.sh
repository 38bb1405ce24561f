# shellcheck shell=bash disable=SC2154 # scripts/quickstart sets the variables
# The record of what quickstart has made, and therefore may remove. It outlasts a reboot, as those things do. Docker's objects
# are listed by their ID, because the user may later give the same name to others:
#
#   agent                 the command in /usr/local/bin with its link, and the units of systemd or the supervisor
#   state                 weir's state and datapath; this host had none before
#   container 4f0c…       likewise network and image

record=/etc/weir/made-by-quickstart

is_recorded() { grep -qsxF "$*" "$record"; }
remember() { is_recorded "$@" || { mkdir -p "${record%/*}" && echo "$*" >>"$record"; }; }

# recorded KIND: prints the IDs of Docker's objects of this kind that are recorded, and still exist.
recorded() {
  local kind id
  [[ -e $record ]] || return 0
  while read -r kind id; do
    if [[ $kind == "$1" ]]; then id_of "$kind" "$id"; fi
  done <"$record"
}

# id_of KIND NAME: prints the ID of one of Docker's objects, or nothing.
id_of() { docker "$1" inspect -f '{{.Id}}' "$2" 2>/dev/null | grep . || true; }

forget_all() {
  rm -f "$record"
  rmdir "${record%/*}" 2>/dev/null || true
}
