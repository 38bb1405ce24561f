/**
 * Measures connections from a pod to a ClusterIP with a backend on the same node, compared with both modes of kube-proxy.
 * Each has a node of its own, without kubelet. Client and server share one CPU.
 */
import { fileURLToPath } from 'node:url';
import { CniContainer, kubeProxyCommand, LabHost, LabKubernetes, Lan, until } from '../../test/index.ts';
import type { LabNamespace } from '../../test/index.ts';
import type { Bench } from '../bench.ts';
import { compare, pairedClosely } from '../paired.ts';
import type { FigureRow, RatioRow } from '../report.ts';
import { spread } from '../spread.ts';
import { SHORT_MS } from '../testbed.ts';

const [API_SERVER, CLUSTER_IP] = ['192.168.80.9', '10.96.0.80'];
const PODS = { client: '10.244.0.10', server: '10.244.0.11' };
const PORTS = { echo: 7000, accept: 7001 };
const MODES = ['iptables', 'nftables'] as const;
const SLICES = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices';
const CHANGE = fileURLToPath(new URL('endpoint-change-main.js', import.meta.url));
const CHANGES = 7;
const TIMEOUT_MS = 900_000;
const KINDS = [
  {
    what: 'round trip of one byte',
    unit: 'ns',
    mode: 'rr',
    port: PORTS.echo,
    field: 'p50',
    bar: { atMost: 0.9 },
  },
  {
    what: 'connections',
    unit: '/s',
    mode: 'connect',
    port: PORTS.accept,
    field: 'perSecond',
    bar: { atLeast: 1.1 },
  },
];

/** Connects a namespace as the reference plugin `ptp` does. */
const PTP = `
  ip link add "$0" up type veth peer name eth0 netns "$0"
  ip addr add 10.244.0.1/32 dev "$0" && ip route add "$1" dev "$0"
  ip -n "$0" addr add "$1/32" dev eth0 && ip -n "$0" link set eth0 up
  ip -n "$0" route add default via 10.244.0.1 dev eth0 onlink
  echo 1 >/proc/sys/net/ipv4/ip_forward`;

/** The last Service is the measured one. */
async function createServices(kubernetes: LabKubernetes, count: number): Promise<void> {
  const all = Object.entries(PORTS).map(([name, port]) => ({ name, port }));
  const others = Array.from({ length: count - 1 }, (_, index) => ({
    name: `service${index}`,
    spec: { ports: all.slice(0, 1) },
    address: `10.244.${128 + (index >> 8)}.${index & 0xff}`,
  }));
  for (const services of [
    others,
    [{ name: 'measured', spec: { ports: all, clusterIP: CLUSTER_IP }, address: PODS.server }],
  ]) {
    const slices = services.map(({ name, spec: { ports }, address }) => ({
      metadata: { name, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      ports,
      endpoints: [{ addresses: [address], ...(name !== 'measured' && { nodeName: 'elsewhere' }) }],
    }));
    await kubernetes.createAll(
      '/api/v1/namespaces/default/services',
      services.map(({ name, spec }) => ({ metadata: { name }, spec })),
    );
    await kubernetes.createAll(SLICES, slices);
  }
}

/** Returns the client, once it reaches the Service. */
async function startPods(
  machine: LabNamespace,
  traffic: string,
  attach: (pod: CniContainer, address: string) => Promise<unknown>,
): Promise<CniContainer> {
  const [client, server] = [
    await CniContainer.create(machine, 'client'),
    await CniContainer.create(machine, 'server'),
  ];
  await attach(client, PODS.client);
  await attach(server, PODS.server);
  for (const [name, port] of Object.entries(PORTS))
    machine.background(server.command(traffic, name, '1', String(port)));
  const probe = client.command('timeout', '2', traffic, 'rr', '-1', CLUSTER_IP, String(PORTS.echo), '1');
  await until(
    `${machine.name} serves the ClusterIP`,
    async () => (await machine.attempt(probe)).code === 0,
    TIMEOUT_MS,
  );
  return client;
}

async function changeRow(client: CniContainer, { folder, server }: LabKubernetes): Promise<FigureRow> {
  const words = [folder, `${server}${SLICES}/measured`, PODS.server, CLUSTER_IP, String(PORTS.echo)];
  const times: number[] = [];
  while (times.length < CHANGES) times.push(Number(await client.run(process.execPath, CHANGE, ...words)));
  const what = 'weir: from the request for a new endpoint until it is in force';
  return { what, unit: 'ms', value: spread(times), rounds: CHANGES, bar: { atMost: 100 } };
}

export function clusterIp(count: number): Bench {
  return async ({ traffic }, rounds) => {
    await using segment = await Lan.start('cluster-ip');
    const control = await segment.neighbour('cluster-ip-api', `${API_SERVER}/24`);
    const kubernetes = await LabKubernetes.start(control, { address: API_SERVER });
    await createServices(kubernetes, count);
    const lan = { segment, address: '192.168.80.1/24', gateway: API_SERVER };
    await using host = await LabHost.start({ name: 'cluster-ip-weir', isWithoutDocker: true, lan });
    kubernetes.connect(host, 'weir');
    await host.agent();
    await host.weir('network', 'create', '--subnet', '10.244.0.0/16', 'kubernetes');
    const weir = await startPods(host.machine, traffic, (pod, address) =>
      pod.add({ network: 'kubernetes', config: { runtimeConfig: { ips: [address] } } }),
    );
    const figures = [await changeRow(weir, kubernetes)];
    const ratios: RatioRow[] = [];
    for (const [index, name] of MODES.entries()) {
      const address = `192.168.80.${index + 2}`;
      const machine = await segment.neighbour(`cluster-ip-${name}`, `${address}/24`);
      const status = { addresses: [{ type: 'InternalIP', address }] };
      await kubernetes.request('POST', '/api/v1/nodes', { metadata: { name }, status });
      machine.background(kubeProxyCommand(kubernetes, { name, mode: name, folder: machine.folder }));
      const other = await startPods(machine, traffic, (pod, own) =>
        machine.run(['sh', '-ec', PTP, pod.name, own]),
      );
      for (const { mode, port, field, ...kind } of KINDS) {
        const of = (pod: CniContainer) => async (): Promise<number> => {
          const output = await pod.run(traffic, mode, '1', CLUSTER_IP, String(port), SHORT_MS);
          return Number((JSON.parse(output) as Record<string, number>)[field]);
        };
        const results = await pairedClosely(rounds, { weir: of(weir), base: of(other), again: of(other) });
        ratios.push(compare({ ...kind, what: `${kind.what}: ${name}` }, results.weir, results));
      }
    }
    return { title: `A ClusterIP among ${count} Services`, sides: ['kube-proxy', 'weir'], ratios, figures };
  };
}
