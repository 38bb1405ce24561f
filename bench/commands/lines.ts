/** What the table times, and why it leaves out the other commands. A test compares both with the program. */

/**
 * The arguments of `weir`. A round runs all in this order, and leaves the server as it was. Words in capitals stand for
 * something on the server.
 */
export const LINES = `
  ps; ps --wide; status; status --verbose; version; config; help policy; schema policy
  protect --list; protect --export rules >rules.yaml; protect --check rules.yaml; protect --apply rules.yaml --yes
  protect --all --export labels; protect --all --export policy; protect --all --enforce --since 30d --dry-run
  protect --all --trial --yes; protect --all --enforce --yes
  protect SERVICE --add new.example:443 --yes; protect SERVICE --remove new.example:443 --yes
  review --list; review --outside; review --allow ENTRY; review --undo ENTRY
  observe; observe --all; observe --since 30d --verdict DROPPED; observe --container CONTAINER --explain
  top; top --since 30d; report CONTAINER; report --project PROJECT; metrics list
  policy validate policy.json; policy import policy.json --dry-run; policy import policy.json
  policy get; policy history; policy wait REVISION; policy trace -s CONTAINER -d updates.vendor.example --dport 443/tcp
  policy delete file=bench --rollback 60s; policy rollback; policy revert REVISION --rollback 60s; policy confirm
  policy suggest --since 30d; policy suggest --since 30d --policy; policy suggest --firewall
  firewall set all:443; firewall status; firewall mode; firewall unset
  block import blocked --list feed; block add 203.0.113.7; block check 203.0.113.7; block delete 203.0.113.7
  block list; block list --list feed; block exempt add 203.0.113.8; block exempt list; block exempt delete 203.0.113.8
  cut CONTAINER; cut CONTAINER --undo
  allow CONTAINER new.example:443 --yes; allow --list; allow CONTAINER new.example:443 --remove
  run --allow new.example -- --rm bench true; sandbox list; preset list; preset show npm
  secret set new --for new.example --file key; secret list; secret delete new; ca print; ca rotate
  ui password <key; ui logins; ui logout --all
  endpoint list; endpoint get CONTAINER; endpoint config CONTAINER; identity list; identity get 1; fqdn cache list
  node list; health; bridges status; ipam list; ip list; network create new; network list; network delete new
  service create new --network bench-weir --port 80 --selector app=new; service update new --target-port 81
  service get new; service list; service delete new
  floating add lan 192.168.83.200; floating list; floating delete lan
  completion bash; completion zsh; completion fish; completion words <words; bugtool report-REVISION.tar.gz
  bpf policy list; bpf policy get CONTAINER; bpf ct list; bpf ipcache list; bpf tunnel list; bpf endpoint list
  bpf lb list; bpf metrics list; kvstore list; kvstore get KEY
`
  .trim()
  .split(/\s*[;\n]\s*/);

/** The fragment of each view, and an element that it shows when it is ready. */
export const VIEWS: Record<string, string> = {
  'view=': '.project',
  'view=review': '.entry',
  'view=container&name=SERVICE&hours=720': '.chart',
  'view=map': '.edge',
  'view=map&minutes=43200': '.edge',
  'view=flows': '.flows tbody tr',
  'view=rules': '.card',
  'view=rules&tab=file': 'pre',
  'view=rules&tab=history': '.entry',
  'view=rules&tab=firewall': '.card',
  'view=rules&tab=blocks': '.card',
  'view=rules&tab=suggested': 'pre',
  'view=hosts': '.card',
};

/** The commands that are not timed, by their reason. A group stands for all its commands. */
export const UNTIMED: Record<string, string[]> = {
  'run until interrupted': ['monitor', 'kvstore watch'],
  'need other hosts; see cluster-joins, dead-host and mesh-scale': ['cluster', 'mesh'],
  'need another runtime; see cni-add and kubernetes-*': ['cni', 'kubernetes'],
  'start or remove weir; see bench/crowd': ['agent', 'cleanup', 'firewall-table', 'bridges release'],
  'end the protection of the server; see bridges-on': ['bridges on', 'bridges off'],
  'restarts the containers; see adopt': ['adopt'],
  'needs a webhook; see evidence': ['notify test'],
  'work on one git clone; see sandbox': 'start enter attach send diff fetch remove'
    .split(' ')
    .map((word) => `sandbox ${word}`),
};
