/**
 * The list of all test suites: their files, what they need, and how they share processes. A file belongs to the first suite
 * that matches it. Its name says when it runs: `x.test.ts` always, `x.variants.test.ts` and `x.long.test.ts` with `--long`.
 * docs/design/testing.md explains the commands, and `scripts/test --list` prints the suite of each file.
 */

/** All parts except unit need root, unless a suite is unprivileged. */
export type Part = 'unit' | 'api' | 'packets' | 'lab';

export interface Suite {
  name: string;
  part: Part;
  /** The folder of the files. The default is the root of the checkout. */
  folder?: string;
  /** Paths below `folder`, without `.test.ts` and with or without `.long`, separated by spaces. A `*` matches any text, also slashes. */
  files: string;
  /**
   * Whether the files run one after the other in one process, and so share their modules, a rig or the hosts of a scene.
   * `always` also holds with `--long`. Other long tests get their own process, because they may leave a host unusable.
   */
  sharesProcess?: 'always' | 'by default';
  /**
   * Rows of test/peers.txt, which the runner fetches first. If it cannot, it skips the suite and prints the reason.
   * test/runner/machine.ts has the needs of single files.
   */
  peers?: string;
  /** Whether the files run without root and eBPF. That is the default for the part unit. */
  isUnprivileged?: boolean;
  /** The folders and files whose change makes `--changed` run the suite, beside those of the tests themselves. */
  concerns?: string;
}

const DATAPATH = 'bpf network/datapath';
const CLUSTER = 'cluster features/multi-host base/kvstore/etcd network/datapath/overlay bpf/lib/overlay';
const PROXY = 'features/l7 policy/requests network/datapath/proxy bpf/lib/l7';
const DELIVERY = 'packaging bin scripts package.json package-lock.json';

/** Each further process would load and optimize the modules again, so there are only a few. */
const UNIT: Omit<Suite, 'part'>[] = [
  { name: 'units that replace the timers', files: 'features/kubernetes/client/view' },
  // Its tests start thousands of programs, which is faster from a small process.
  { name: 'sandboxes', files: 'features/sandbox/*', sharesProcess: 'always' },
  { name: 'features', files: 'features/*', sharesProcess: 'always' },
  { name: 'base, cluster and observe', files: 'base/* cluster/* observe/*', sharesProcess: 'always' },
  {
    name: 'other units',
    files: 'agent/* bench/* bpf/* cli/* driver/* ipam/* network/* policy/* ui/*',
    sharesProcess: 'always',
  },
  {
    name: 'advice',
    folder: 'test/advice',
    files: '*',
    concerns: 'policy/advice features/protect features/sandbox/cli features/trace/host ui/model',
  },
  {
    name: 'test tools',
    folder: 'test',
    files: 'runner/* faults/* evidence/* interfaces/* support/*',
    sharesProcess: 'always',
  },
];

/** A process has at most one rig, and loading its programs takes more than a second. */
const PACKETS: Omit<Suite, 'part' | 'folder'>[] = [
  { name: 'packets with another table of connections', files: 'connection-model crowd flood fuzz' },
  { name: 'packets with other devices or attached programs', files: 'block mesh multicast process tagged' },
  { name: 'packets', files: '*', sharesProcess: 'always' },
];

const API: Omit<Suite, 'part'>[] = [
  { name: 'Envoy', folder: 'test/api', files: 'requests-envoy', peers: 'envoy', concerns: PROXY },
  {
    name: 'conformance of Envoy',
    folder: 'test/conformance',
    files: 'engines-envoy',
    peers: 'envoy',
    concerns: PROXY,
  },
  {
    name: 'conformance of other HAProxies',
    folder: 'test/conformance',
    files: 'engines-haproxy',
    peers: 'haproxy-3.0',
    concerns: PROXY,
  },
  {
    name: 'conformance',
    folder: 'test/conformance',
    files: '*',
    sharesProcess: 'by default',
    concerns: PROXY,
  },
  { name: 'Apache Kafka', folder: 'test/api', files: 'requests-kafka.long', peers: 'kafka', concerns: PROXY },
  {
    name: 'driver',
    folder: 'test/api',
    files: 'driver-* ipam-* requests-kafka',
    sharesProcess: 'by default',
    concerns: 'driver ipam features/l7/kafka',
  },
  { name: 'requests', folder: 'test/api', files: 'requests-*', sharesProcess: 'by default', concerns: PROXY },
  {
    name: 'alert rules',
    folder: 'test/api',
    files: 'alerts',
    peers: 'promtool',
    isUnprivileged: true,
    concerns: 'examples/monitoring',
  },
  {
    name: 'the page behind proxies',
    folder: 'test/api',
    files: 'page-proxies',
    peers: 'servers traefik',
    concerns: 'features/page',
  },
  { name: 'the permanent page', folder: 'test/api', files: 'page', concerns: 'features/page agent/api' },
  {
    name: 'completion in shells',
    folder: 'test/api',
    files: 'completion.long',
    peers: 'shells',
    concerns: 'cli features/help',
  },
  { name: 'Compose 5', folder: 'test/api', files: 'validate.long', peers: 'compose' },
  { name: 'setup', folder: 'test/api', files: 'setup', concerns: 'scripts' },
  { name: 'other interfaces', folder: 'test/api', files: '*', concerns: 'base/kvstore features' },
  {
    name: 'stored formats',
    folder: 'test/formats',
    files: '*',
    sharesProcess: 'by default',
    concerns: 'base/kvstore',
  },
  {
    name: 'agent',
    folder: 'test/kernel',
    files: 'agent old-datapath agent-* changed-host churn clock-jump full-disk small-map',
    sharesProcess: 'by default',
    concerns: 'agent base/feature network',
  },
  {
    name: 'datapath',
    folder: 'test/kernel',
    files: `bridge-ports checksum-guard datapath datapath-host dns-proxy early-load family full many-connections network-manager
      renamed-uplinks request-redirect revoked traffic unenforced-rules upgrade upstream-proxy`,
    sharesProcess: 'by default',
    concerns: DATAPATH,
  },
  {
    name: 'kernel interfaces',
    folder: 'test/kernel',
    files: `attach block-object bpf-map bpf-object docker-dns folder-lock held-port sandbox-routes
      host inotify loader map-layout netlink programs ring-buffer sockets ssh-connections udp-servers`,
    sharesProcess: 'by default',
    concerns: 'base/kernel bpf/loader',
  },
  {
    name: 'rules within bridges',
    folder: 'test/kernel',
    files: 'inner-rules',
    concerns: 'features/adopt base/kernel/firewall',
  },
  {
    name: 'resumed connections',
    folder: 'test/kernel',
    files: 'resumed-connections',
    concerns: 'features/firewall base/kernel/firewall',
  },
  {
    name: 'more compilers',
    folder: 'test/kernel',
    files: 'compilers.long',
    peers: 'clang-18 clang-21 clang-23',
    concerns: 'bpf',
  },
  { name: 'other kernel tests', folder: 'test/kernel', files: '*', concerns: `base/kernel ${DATAPATH}` },
  { name: 'scale', folder: 'test/scale', files: '*', concerns: CLUSTER },
];

/** The lab tests of the default run. The slowest come first, because at the end they would run alone. */
const SCENES: Omit<Suite, 'part' | 'folder'>[] = [
  {
    name: 'all features',
    files: 'all-features/*',
    concerns: 'agent base bpf cluster driver features ipam network observe policy',
  },
  {
    name: 'scene "cluster"',
    files: 'blocked-everywhere cluster-trace ps requests span',
    sharesProcess: 'by default',
    concerns: `${CLUSTER} ${PROXY} features/block features/cut features/ps features/trace`,
  },
  // Its bridge with IPv6 makes dockerd turn the host into a router, so no other file may follow it there.
  { name: 'adopt', files: 'adopt', peers: 'dockerd-28', concerns: 'features/adopt' },
  {
    name: 'scene "restarts"',
    files: 'addresses bridge-commands dockerd first-packet history policy-change status',
    sharesProcess: 'by default',
    concerns: 'agent driver features/bridges ipam network observe/history',
  },
  {
    name: 'scene "one host"',
    files: `bridge-options coding-sandbox docker-features docker-socket journey local-segments policy-labels quickstart-down routes
      services traffic`,
    sharesProcess: 'by default',
    concerns: 'base/command base/identity cli driver features/sandbox/coding network policy/declared',
  },
  {
    name: 'scene "dual stack"',
    files: 'flows ipv6 marks published security world',
    sharesProcess: 'by default',
    concerns: `${DATAPATH} observe/flows`,
  },
  {
    name: 'scene "l7"',
    files:
      'blocked-domains bridge-names deadlines denied-frontends dns-rules hubble localhost-firewall loopback-dns protect requests-labels secret-access suggest-names',
    sharesProcess: 'by default',
    concerns: `${PROXY} features/block features/deadlines features/names features/protect features/secrets features/suggest observe/hubble`,
  },
  {
    name: "Docker's bridges",
    files: 'bridges',
    concerns: 'bpf features/bridges driver/files network/endpoint',
  },
  {
    name: 'a protected year',
    files: 'protect-connections protect-year',
    concerns: 'bpf/lib/l7 features/l7 features/protect features/suggest',
  },
  { name: 'settings of dockerd', files: 'dockerd-settings', concerns: 'driver ipam network/datapath/stack' },
  { name: 'web page', files: 'ui page-decisions page-jobs', concerns: 'ui features/page observe/query' },
  { name: 'Compose stacks', files: 'stacks/*', concerns: 'driver features/bridges ipam network/endpoint' },
  { name: 'Debian package', files: 'package', peers: 'package-depends', concerns: DELIVERY },
  {
    name: 'restrictions of the units',
    files: 'unit-restrictions',
    concerns: 'plugin-config agent/watchdog.ts agent/watchdog-thread.ts',
  },
];

/** The lab tests that run only with `--long`, each on hosts of its own. */
const LONG_LAB: Omit<Suite, 'part' | 'folder'>[] = [
  {
    name: 'Kubernetes',
    files: 'kubernetes*',
    peers: 'kubernetes containernetworking-plugins release-9e541de7',
    concerns: 'features/kubernetes features/cni chart network/service',
  },
  { name: 'mesh', files: 'mesh mesh/*', concerns: 'features/mesh bpf/lib/overlay' },
  {
    name: 'upgrades',
    files: 'etcd-firewall host-firewall-cluster old-releases rolling-upgrade',
    peers: 'firewalls release-a5d2c4af release-5d44c1eb release-9e541de7',
    concerns: 'bpf/loader bpf/maps base/kvstore cluster features/firewall features/floating',
  },
  {
    name: 'versions of etcd',
    files: 'etcd-versions',
    peers: 'etcd-trixie etcd-3.6 release-9e541de7',
    concerns: 'cluster/managed base/kvstore/etcd packaging',
  },
  {
    name: 'clusters with the last release',
    files: 'span-growth',
    peers: 'release-9e541de7',
    concerns: CLUSTER,
  },
  {
    name: 'clusters',
    files: `churn cluster cluster-* encryption health lost-member managed-cluster native-routing own-networks small-mtu span-*
      swarm`,
    peers: 'compose dockerd-28 release-9e541de7',
    concerns: CLUSTER,
  },
  {
    name: 'services',
    files: 'relay service-load',
    concerns: 'network/service network/datapath/service bpf',
  },
  {
    name: 'floating addresses',
    files: 'floating floating-*',
    peers: 'bird2',
    concerns: 'features/floating network/datapath/floating',
  },
  {
    name: 'host firewall',
    files: 'edge edge-* firewall-* host-firewall host-firewall-* port-rules',
    peers: 'firewalls openssh-server',
    concerns: 'features/firewall features/trace/firewall policy/host base/kernel/firewall',
  },
  {
    name: 'block lists',
    files: 'block block-*',
    peers: 'crowdsec fail2ban firewalls',
    concerns: 'features/block bpf/block.bpf.c bpf/lib/block.h',
  },
  {
    name: "the host's stack",
    files: `accept-rule closed-by-host firewalls gateway-modes host-network host-redirect host-stack host-stack-* ipv6-client
      network-managers tunnel`,
    peers: 'connman dhcpcd firewalls',
    concerns: `network/datapath/stack network/datapath/uplink bpf base/kernel/firewall
      base/kernel/netlink`,
  },
  {
    name: 'nerdctl',
    files: 'nerdctl',
    peers: 'clients containernetworking-plugins',
    concerns: 'features/cni',
  },
  {
    name: 'other runtimes',
    files: 'cni cni-* containerd containerd-* podman podman-*',
    peers: 'podman catatonit',
    concerns: 'features/cni',
  },
  {
    name: 'protected servers',
    files:
      'protect-auto protect-cluster protect-entries protect-mail protect-width real-apps remedies without-agent',
    peers: 'dockerd-28 postfix release-9e541de7',
    concerns: 'base/process bpf/lib/dns bpf/lib/policy features/names features/protect features/suggest',
  },
  {
    name: 'DNS',
    files: 'dns-* hidden-lookups names replica-names seen-queries',
    concerns: 'features/names bpf/lib/dns bpf/resolver.bpf.c',
  },
  { name: 'Envoy in the lab', files: 'https-engine requests-envoy', peers: 'envoy', concerns: PROXY },
  { name: 'Apache Kafka in the lab', files: 'requests-reboot', peers: 'kafka', concerns: PROXY },
  {
    name: 'rules on requests',
    files: 'https https-* inspect requests-* slow-proxy updated-programs upstream-proxy',
    concerns: PROXY,
  },
  {
    name: 'secrets',
    files: 'secret-* secrets',
    concerns: 'features/secrets features/l7/interception network/endpoint/image-labels.ts',
  },
  {
    name: 'coding agents',
    files: 'coding-agents coding-day',
    peers: 'clients coding-agents copilot opencode',
    concerns: 'features/sandbox features/secrets/recipes policy/presets',
  },
  {
    name: 'clients of more registries',
    files: 'preset-downloads',
    peers: 'clients registry-clients composer',
    concerns: 'policy/presets features/secrets/authority',
  },
  {
    name: 'clients of MCP',
    files: 'mcp-clients',
    peers: 'mcp-sdk mcp-python',
    concerns:
      'features/l7/checker features/l7/haproxy/mcp-streams.ts features/l7/loopback.ts features/sandbox/localhost.ts',
  },
  {
    name: 'clients of presets',
    files: 'preset-clients pull-requests allow-secrets',
    peers: 'clients',
    concerns: 'policy/presets features/secrets/recipes features/l7/checker',
  },
  {
    name: 'sandbox',
    files: 'agent-sandbox allow builder presets sandbox sandbox-* trust',
    peers: 'buildx',
    concerns: 'features/sandbox features/secrets/authority network/presets examples/agent-sandbox',
  },
  {
    name: 'policy',
    files: 'deny-response guests matrix multicast routers rule-mistakes suggest',
    concerns:
      'base/identity bpf policy network/policy network/datapath/policy features/suggest features/trace',
  },
  {
    name: 'observation',
    files: 'metrics observe-cluster records',
    concerns: 'observe cli/bugtool examples/monitoring',
  },
  {
    name: 'features under systemd',
    files: 'unit-features',
    peers: 'package-depends',
    concerns: `plugin-config base/kernel base/core/run-program.ts cluster/managed features/deadlines base/process
      features/multi-host/encryption features/page/server-process.ts`,
  },
  { name: 'RPM and archive', files: 'any-linux', peers: 'debian-trixie rpm glibc-2.28', concerns: DELIVERY },
  {
    name: 'installation',
    files: 'cleanup npm-install plugin quickstart tutorial',
    concerns: `${DELIVERY} base/command cli plugin-config examples`,
  },
  {
    name: 'shapes of stacks',
    files: 'adopt-changes adopt-restarts adopt-shapes adopt-shapes-28',
    peers: 'compose dockerd-28',
    concerns: 'features/adopt features/suggest/cli',
  },
  {
    name: "programs on Docker's bridges",
    files: 'bridge-programs',
    peers: 'ansible firewalls traefik',
    concerns: 'bpf/lib/bridge features/bridges',
  },
  { name: 'the page behind a container', files: 'page', peers: 'traefik', concerns: 'features/page' },
  { name: 'Compose 5', files: 'compose-hooks', peers: 'compose', concerns: 'driver network/endpoint' },
  {
    name: 'Docker',
    files: 'compose container-drift growth image-store networks overlap',
    concerns: 'driver ipam network/endpoint',
  },
  {
    name: 'crashes and bad input',
    files: 'agent-restarts bad-input interrupted kill power-cut store-faults',
    concerns:
      'agent base/core base/feature base/kvstore driver features/bridges network/subsystems network/api',
  },
];

export const SUITES: readonly Suite[] = [
  ...UNIT.map((suite): Suite => ({ ...suite, part: 'unit' })),
  ...API.map((suite): Suite => ({ ...suite, part: 'api' })),
  ...PACKETS.map((suite): Suite => ({ ...suite, part: 'packets', folder: 'test/packets', concerns: 'bpf' })),
  ...[...SCENES, ...LONG_LAB].map((suite): Suite => ({ ...suite, part: 'lab', folder: 'test/lab' })),
];
