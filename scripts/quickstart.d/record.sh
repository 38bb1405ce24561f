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

# record_earlier_run: writes the record for a quickstart of weir 0.4.0 or older, which kept none. Such a run has left its
# supervisor, or a unit or a link that leads to this clone.
record_earlier_run() {
  local name id
  [[ ! -e $record ]] || return 0
  alive "$state/supervisor.pid" || grep -qsF "node $root/bin/weir agent" "$units/weir.service" ||
    { [[ $command -ef $root/bin/weir ]] && ! agent_runs && [[ -n $(id_of container "$site") ]]; } || return 0
  remember agent
  remember state
  id=$(id_of image "$image")
  [[ -n $id ]] || return 0
  remember image "$id"
  for name in "${containers[@]}" "$site"; do
    if is_demonstration "$name"; then remember container "$(id_of container "$name")"; fi
  done
  id=$(id_of network "$network")
  if [[ -n $id ]]; then remember network "$id"; fi
}
