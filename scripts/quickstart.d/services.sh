# shellcheck shell=bash disable=SC2154 # scripts/quickstart sets the variables
# Starts and stops dockerd and the agent for quickstart: with systemd, or else as processes whose IDs are in `state`.

unit_names=(weir.socket weir.service weir-firewall.service)
command_mark='# scripts/quickstart has made this command.'

systemd() { [[ -d /run/systemd/system ]]; }
dockerd_ready() { docker version >/dev/null 2>&1; }
agent_ready() { "$weir" status >/dev/null 2>&1; }
# agent_runs: whether any agent answers, whatever its status. This works in a clone that is not built.
agent_runs() { curl -sm 30 -o /dev/null --unix-socket /run/weir/weir.sock http://weir/v1/version; }
is_own_command() { [[ $command -ef $root/bin/weir ]] || grep -qsxF "$command_mark" "$command"; }

# installed_weir: prints the command of a weir that is not from quickstart. Fails if there is none.
installed_weir() {
  local path
  for path in /usr/bin/weir /opt/weir/bin/weir; do
    if [[ -x $path && ! $path -ef $command ]]; then echo "$path" && return; fi
  done
  [[ -x $command ]] && ! is_own_command && echo "$command"
}

# alive PIDFILE: whether the process with this recorded id is running.
alive() { [[ -s $1 ]] && kill -0 "$(cat "$1")" 2>/dev/null; }

# stop PIDFILE: stop the process with this recorded id, and wait for it.
stop() {
  local pid
  if alive "$1"; then
    pid=$(cat "$1")
    kill "$pid" 2>/dev/null || true
    for _ in $(seq 200); do
      kill -0 "$pid" 2>/dev/null || break
      sleep 0.1
    done
    kill -9 "$pid" 2>/dev/null || true
  fi
  rm -f "$1"
}

# wait_for SECONDS COMMAND…: retry until the command succeeds.
wait_for() {
  local tries=$(($1 * 5))
  shift
  for _ in $(seq "$tries"); do
    if "$@"; then return 0; fi
    sleep 0.2
  done
  return 1
}

# supervise: restart the agent when it ends, until this process gets SIGTERM. start_agent runs it in the background.
supervise() {
  local child=
  trap 'kill "$child" 2>/dev/null; wait "$child" 2>/dev/null; exit 0' TERM INT
  while :; do
    "$weir" agent &
    child=$!
    wait "$child" || true
    sleep 1
  done
}

# run_dockerd: whether dockerd is ready. Starts it if it has ended: it does so while an earlier one is still stopping.
run_dockerd() {
  if dockerd_ready; then return; fi
  if ! systemd && ! alive "$state/dockerd.pid"; then
    setsid dockerd >>"$state/dockerd.log" 2>&1 </dev/null &
    echo $! >"$state/dockerd.pid"
    sleep 1
  fi
  return 1
}

start_dockerd() {
  if dockerd_ready; then return; fi
  say "starting dockerd"
  mkdir -p "$state"
  if ! has dockerd; then
    { [[ -e /snap/bin/docker ]] && snap start docker; } || fail "Docker does not respond" "start it, then run this again"
  elif systemd; then
    systemctl start docker || fail "systemd could not start docker" "see: journalctl -u docker"
  fi
  wait_for 60 run_dockerd || {
    if [[ -e $state/dockerd.log ]]; then tail -n 5 "$state/dockerd.log" >&2; fi
    fail "dockerd does not respond" "see ${state}/dockerd.log, or: journalctl -u docker"
  }
}

# install_command: writes the command `weir`, which runs this clone with its Node.js. An installed HAProxy comes before
# the unpacked one.
install_command() {
  # shellcheck disable=SC2016 # the command expands them
  printf '#!/bin/bash\n%s\nPATH=$PATH:%q exec %q --max-semi-space-size=2 %q "$@"\n' \
    "$command_mark" "$tools" "$(command -v node)" "$root/bin/weir" >"$state/command"
  if cmp -s "$state/command" "$command"; then return; fi
  install -D -m 755 "$state/command" "$command"
  rm -f "$state/started"
}

# link_command: adds a link for a sudo that does not search /usr/local/bin, as on RHEL and newer Debian.
link_command() {
  [[ -n $sudo_path && :$sudo_path: != *":${command%/*}:"* && ! -e $command_link ]] || return 0
  ln -sf "$command" "$command_link" 2>/dev/null || say "sudo does not search ${command%/*}; type: sudo $command"
}

install_units() {
  local unit changed=
  for unit in "${unit_names[@]}"; do
    sed "s|=/usr/bin/weir |=$command |" "plugin-config/$unit" >"$state/$unit"
    # The clone may be on a file system of its own.
    if [[ $unit == *.service ]]; then printf '\n[Unit]\nRequiresMountsFor="%s"\n' "${root//%/%%}" >>"$state/$unit"; fi
    if ! cmp -s "$state/$unit" "$units/$unit"; then cp "$state/$unit" "$units" && changed=1; fi
  done
  if [[ -n $changed ]]; then systemctl daemon-reload; fi
}

# built_since FILE: whether the build is newer than the start of the agent, which is the time of FILE.
built_since() { [[ ! -e $1 || -n $(find dist -newer "$1" -type f -print -quit) ]]; }

# start_agent: starts the agent of this clone, unless the host has another weir.
start_agent() {
  mkdir -p "$state"
  if ! is_recorded agent; then
    if agent_runs; then say "using the agent that is already running" && return; fi
    if installed_weir >/dev/null || [[ -e $units/weir.service ]]; then
      fail "weir is installed on this host, but its agent does not run" "start it, then run this again: sudo systemctl start weir"
    fi
    if [[ -z $(ls -A /var/lib/weir 2>/dev/null) && ! -e /sys/fs/bpf/weir ]]; then remember state; fi
    remember agent
  fi
  install_command
  link_command
  if agent_ready && ! built_since "$state/started"; then return; fi
  say "starting the agent"
  if systemd; then
    install_units
    systemctl enable --quiet weir weir-firewall
    systemctl start weir-firewall || true
    systemctl restart weir || fail "systemd could not start the agent" "see: journalctl -u weir"
  else
    stop "$state/supervisor.pid"
    setsid "$root/scripts/quickstart" --supervise >>"$state/agent.log" 2>&1 </dev/null &
    echo $! >"$state/supervisor.pid"
  fi
  wait_for 30 agent_ready || {
    if [[ -e $state/agent.log ]]; then tail -n 10 "$state/agent.log" >&2; fi
    "$weir" status >&2 || true
    fail "the agent does not become ready" "see $state/agent.log, or: journalctl -u weir"
  }
  touch "$state/started"
}

stop_agent() {
  if systemd && [[ -e $units/weir.service ]]; then
    systemctl stop "${unit_names[@]}" || true
    systemctl disable --quiet weir.service weir-firewall.service || true
    (cd "$units" && rm -f "${unit_names[@]}")
    systemctl daemon-reload
  fi
  stop "$state/supervisor.pid"
}
