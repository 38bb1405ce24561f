# shellcheck shell=bash disable=SC2154 # scripts/quickstart sets the variables
# `quickstart --down` removes what the record lists. If containers of the user depend on any of that, it removes nothing.

# other_containers NETWORK: prints the containers of a network that are not recorded, also stopped ones.
other_containers() {
  local id name
  docker ps -a --no-trunc --filter "network=$1" --format '{{.ID}} {{.Names}}' | while read -r id name; do
    is_recorded container "$id" || echo "$name"
  done
}

# guests: prints a line of advice for each container of the user on the demonstration's network.
guests() {
  local name
  [[ -n $(recorded network) ]] || return 0
  for name in $(other_containers "$network"); do echo "container $name: sudo docker network disconnect $network $name"; done
}

# docker_networks: the same for each network of the user that has weir as its driver, or gets its addresses from weir.
docker_networks() {
  local id driver ipam name members
  docker network ls -q | xargs docker network inspect -f '{{.Id}} {{.Driver}} {{.IPAM.Driver}} {{.Name}}' |
    while read -r id driver ipam name; do
      if [[ $driver != weir && $ipam != weir ]] || is_recorded network "$id"; then continue; fi
      members=$(other_containers "$name" | sort | xargs)
      # `weir run` has made this one, and `weir cleanup` removes it.
      if [[ $name == weir-sandbox && -z $members ]] && is_recorded state; then continue; fi
      echo "network $name: ${members:+move or remove its containers ($members), then }sudo docker network rm $(printf %q "$name")"
    done
}

# other_networks: the same for the networks of other runtimes that have containers.
other_networks() {
  # shellcheck disable=SC2016 # JavaScript
  "$weir" network list -o json | node -e '
    for (const { name, runtime = "docker", endpoints } of JSON.parse(fs.readFileSync(0, "utf8")))
      if (runtime !== "docker" && endpoints > 0) console.log(`network ${name}: remove its containers; sudo weir endpoint list has them`);'
}

# is_last_weir: whether the removal leaves the host without an agent. A package that was installed later takes over.
is_last_weir() { is_recorded agent && ! [[ -e /lib/systemd/system/weir.service && -x /usr/bin/weir && -d /run/systemd/system ]]; }

refuse_if_needed() {
  local advice lines
  # weir's own check has the advice for Compose projects, which can move back to a bridge.
  if is_last_weir; then "$weir" cleanup --check || fail "nothing was removed"; fi
  advice=$(
    set -e
    if dockerd_ready; then guests; fi
    if is_last_weir && dockerd_ready; then docker_networks; fi
    if is_last_weir && agent_runs; then other_networks; fi
  )
  [[ -n $advice && ${WEIR_FORCE_REMOVAL:-} != 1 ]] || return 0
  mapfile -t lines <<<"$advice"
  fail "nothing was removed, because these still need what quickstart has made" "${lines[@]}"
}

remove_demonstration() {
  local id
  say "removing the containers, network and image of the demonstration"
  remove_containers
  for id in $(recorded network); do docker network rm "$id" >/dev/null || is_last_weir; done
  for id in $(recorded image); do docker image rm "$id" &>/dev/null || say "the image $image stays, because you use it"; done
}

remove_agent() {
  say "stopping the agent"
  stop_agent
  if ! is_last_weir; then
    say "starting the agent of the installed package, which takes over all networks and rules"
    systemctl enable --quiet --now weir.service weir-firewall.service
  elif is_recorded state; then
    "$weir" cleanup
  else
    "$weir" cleanup --firewall-only
    say "weir's state is older than quickstart's first run, and stays; to remove it: sudo bin/weir cleanup"
  fi
  if [[ $(readlink "$command_link") == "$command" ]]; then rm -f "$command_link"; fi
  if is_own_command; then rm -f "$command"; fi
}

stop_dockerd() {
  if alive "$state/dockerd.pid" && [[ -n $(docker ps -q) ]]; then
    say "dockerd keeps running for your containers"
  else
    stop "$state/dockerd.pid"
  fi
}

down() {
  if [[ ! -e $record && ! -e $state/dockerd.pid ]]; then say "quickstart has made nothing on this host" && return; fi
  # Only a running Docker and a running agent can tell what depends on them.
  if is_recorded agent; then
    build --no-docker
    agent_runs || (start_agent) || true
  fi
  if grep -qsE '^(container|network|image) ' "$record"; then start_dockerd; fi
  refuse_if_needed
  if dockerd_ready; then remove_demonstration; fi
  if is_recorded agent; then remove_agent; fi
  stop_dockerd
  forget_all
  rm -rf "$state"
  say "done; the installed packages, ${tools%/*} and the build in this clone remain"
}
