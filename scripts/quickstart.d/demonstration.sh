# shellcheck shell=bash disable=SC2154 # scripts/quickstart sets the variables
# The demonstration of quickstart: four containers, rules that weir learns, a policy on ports, and a rule on requests.

network='weir-net'
image='weir-demo'
containers=(weir-app1 weir-app2 weir-app3)
site='weir-site'
site_rule='weir-app2:80 GET /public/.*'

remove_containers() { recorded container | xargs -r docker rm -f >/dev/null; }

# create_network: also uses a network of this name that the user has made on weir, but does not record it.
create_network() {
  local id
  id=$(id_of network "$network")
  if [[ -n $id ]]; then
    if [[ $("$weir" network list) == *"${id:0:12}"* ]]; then return; fi
    is_recorded network "$id" || fail "the demonstration needs the name of your network $network" "remove it: docker network rm $network"
    # The state of weir was deleted, but not that of Docker.
    docker network rm "$id" >/dev/null
  fi
  id=$(docker network create --driver weir --ipam-driver weir "$network")
  remember network "$id"
}

# start_container NAME LABEL [COMMAND…]
start_container() {
  local id
  [[ -z $(id_of container "$1") ]] ||
    fail "the demonstration needs the name of container $1, which it has not made" "rename it: docker rename $1 $1-old"
  id=$(docker create --stop-timeout 1 --name "$1" --network "$network" -l "$2" "$image" "${@:3}")
  remember container "$id"
  docker start "$id" >/dev/null
}

start_containers() {
  local name
  if [[ -z $(id_of image "$image") ]]; then
    scripts/demo-image "$image"
    remember image "$(id_of image "$image")"
  fi
  remove_containers
  create_network
  for name in "${containers[@]}"; do start_container "$name" "id=${name#weir-}"; done
}

# verdict CLIENT: whether CLIENT can send a request to app1.
verdict() {
  if docker exec "weir-$1" curl -sfm 3 http://weir-app1 >/dev/null 2>&1; then echo allowed; else echo denied; fi
}

# review_shows PATTERN: whether `weir review` has such a line.
review_shows() { "$weir" review --list | grep -E "$1"; }

demonstrate_learning() {
  local client=${containers[2]} learned other denial
  "$weir" protect "$client" --off --yes >/dev/null
  "$weir" protect "$client" >/dev/null
  verdict app3 >/dev/null
  wait_for 30 review_shows "new +$client +weir-app1 " >/dev/null || true
  printf '\n%s\n' "$("$weir" protect "$client" --enforce --yes)"
  learned=$(verdict app3) other=allowed
  docker exec "$client" curl -sfm 1 http://weir-app2 >/dev/null 2>&1 || other=denied
  wait_for 30 review_shows "denied +$client +weir-app2 " >/dev/null || true
  denial=$(review_shows "denied +$client +weir-app2 " || true)
  "$weir" protect "$client" --off --yes >/dev/null
  printf '\napp3 -> app1:80 %s\napp3 -> app2:80 %s, which weir review shows as:\n%s\n\n' "$learned" "$other" "$denial"
  [[ "$learned $other" == "allowed denied" && -n $denial ]] ||
    fail "unexpected verdicts: app3 should reach only app1" "rules of your own may apply: sudo weir policy get"
}

policy() { sed 's/l3-l4-example/weir-quickstart/' examples/l3_l4_policy.json; }
delete_policy() { "$weir" policy delete name=weir-quickstart >/dev/null 2>&1 || true; }

demonstrate() {
  local moment app2 app3 file=$state/policy.json row2="app2 -> app1:80 " row3="app3 -> app1:80 " verdicts=""
  delete_policy
  for moment in before during after; do
    case $moment in
    during)
      policy >"$file"
      "$weir" policy import "$file" >/dev/null
      ;;
    after) delete_policy ;;
    esac
    app2=$(verdict app2) app3=$(verdict app3)
    row2+=$(printf '%12s' "$app2") row3+=$(printf '%12s' "$app3") verdicts+="$app2 $app3 "
  done
  printf '\n%16s%12s%12s%12s\n%s\n%s\n\n' "" "before" "policy" "after" "$row2" "$row3"
  [[ $verdicts == "allowed allowed allowed denied allowed allowed " ]] ||
    fail "unexpected verdicts: only app3 should be denied, and only while the policy is in force" \
      "rules of your own may apply: sudo weir policy get" "dropped packets, with the reason: sudo weir monitor --type drop"
}

# status_of PATH: prints the status that app2 gets from the site.
status_of() { docker exec weir-app2 curl -sm 5 -o /dev/null -w '%{http_code}' "http://$site$1" || true; }
site_ready() { [[ $(status_of /public/) == 200 ]]; }
# denial_shown FILE: requests a private path; whether the monitor has written a denial to FILE.
denial_shown() { [[ $(status_of /private) == 403 ]] && grep -q '^xx' "$1"; }

demonstrate_requests() {
  local monitor events=$state/requests.log
  start_container "$site" "weir.ingress=$site_rule" \
    sh -c 'mkdir -p /www/public && cp /www/index.html /www/public && exec httpd -f -p 80 -h /www'
  "$weir" monitor --type l7 --to "$site" >"$events" &
  monitor=$!
  if wait_for 30 site_ready; then wait_for 30 denial_shown "$events" || true; fi
  kill "$monitor" 2>/dev/null || true
  wait "$monitor" || true
  grep -q '^xx' "$events" ||
    fail "unexpected answers: the site should allow /public/ and deny /private" "the state of the proxy: sudo weir status"
  printf '\napp2 -> site GET %-9s %s\n' /public/ "$(status_of /public/)"
  printf 'app2 -> site GET %-9s %s, which weir monitor shows as:\n' /private "$(status_of /private)"
  printf '%s\n\n' "$(grep -m 1 '^xx' "$events")"
}

demonstration() {
  say "starting three containers on network $network: app1 is a web server, app2 and app3 are clients"
  start_containers
  say "app3 calls app1 while weir learns, and then gets only that: weir protect weir-app3; weir protect weir-app3 --enforce"
  demonstrate_learning
  say "importing a policy that allows only app2 to connect to port 80 of app1"
  demonstrate
  say "starting a web server with a rule on requests: docker run -l weir.ingress='$site_rule'"
  demonstrate_requests
  cat <<TEXT
The agent and the four containers are running. Try next, as root:
  weir protect --all --auto                                  # learns, tries and enforces the rules of all containers
  weir status
  weir endpoint list
  weir policy import $(printf %q "$root")/examples/l3_l4_policy.json
  docker exec weir-app3 curl -sm 3 http://weir-app1           # times out
  weir monitor --type drop                                   # in another terminal: source, destination, port, reason
  weir policy trace -s id=app3 -d id=app1 --dport 80/tcp -v  # why it is denied
  weir policy delete name=l3-l4-example
  docker exec weir-app2 curl -s http://weir-site/private      # Access denied
  weir monitor --type l7                                     # every request, with status and rule
Remove everything again: sudo scripts/quickstart --down
See the containers, their connections and the denials on a live map: sudo weir ui
TEXT
}
