/**
 * Measures the minimum cost of a datapath: two containers on the bridge with a second interface each. These interfaces
 * are the two ends of a veth pair, which can have weir's limits for TCP segments, or two pairs whose host ends forward
 * every packet with bpf_redirect_peer.
 */
import { join } from 'node:path';
import { LOCAL_GSO, LOCAL_MTU } from '../network/datapath/index.ts';
import { Netlink } from '../base/kernel/index.ts';
import { CLANG, run } from '../test/index.ts';
import { NETWORKS, source } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const INTERFACE = 'bare0';

export type BareKind = 'veth' | 'segments' | 'redirect';

interface End {
  container: string;
  pid: string;
  address: string;
  mac: string;
  /** Interface on the host, if there are two pairs. */
  device: string;
}

export class Bare {
  readonly address: string;
  readonly client: string;

  private constructor({ address }: End, { container }: End) {
    this.address = address;
    this.client = container;
  }

  /** Starts a container with the server and one that can connect to it. They exist until the testbed is cleared. */
  static async start(testbed: Testbed, kind: BareKind, server: string[]): Promise<Bare> {
    const ends: [End, End] = [
      await startEnd(testbed, `${kind}-server`, 1, server),
      await startEnd(testbed, `${kind}-client`, 2, ['sleep', '1d']),
    ];
    await JOIN[kind](testbed, ends);
    for (const [index, end] of ends.entries()) await setUp(testbed, end, ends[1 - index] ?? end);
    return new Bare(...ends);
  }
}

const JOIN: Record<BareKind, (testbed: Testbed, ends: [End, End]) => Promise<void>> = {
  veth: joinDirectly,
  segments: joinWithSegments,
  redirect: joinByRedirect,
};

async function startEnd(
  testbed: Testbed,
  container: string,
  number: number,
  command: string[],
): Promise<End> {
  await testbed.start(container, NETWORKS.bridge, command);
  const pid = await testbed.host.docker('inspect', '-f', '{{.State.Pid}}', container);
  return {
    container,
    pid,
    address: testbed.family === 4 ? `10.99.0.${number}` : `fd00:99::${number}`,
    mac: `02:00:00:00:99:0${number}`,
    device: `host${number}`,
  };
}

async function joinDirectly({ host }: Testbed, [server, client]: [End, End]): Promise<void> {
  const peer = ['peer', 'name', INTERFACE, 'netns', client.pid];
  await host.run(['ip', 'link', 'add', INTERFACE, 'netns', server.pid, 'type', 'veth', ...peer]);
}

async function joinWithSegments(
  { agentPid, family, host }: Testbed,
  [server, client]: [End, End],
): Promise<void> {
  const netlink = Netlink.openIn(`/proc/${agentPid}/ns/net`);
  const names = { name: server.device, peer: client.device, mac: server.mac, peerMac: client.mac };
  netlink.createVeth({ ...names, mtu: LOCAL_MTU[family], gso: LOCAL_GSO });
  netlink.close();
  for (const { device, pid } of [server, client])
    await host.run(['ip', 'link', 'set', device, 'netns', pid, 'name', INTERFACE]);
}

async function joinByRedirect(testbed: Testbed, ends: [End, End]): Promise<void> {
  for (const { device, pid } of ends) {
    await testbed.host.run([
      'ip',
      'link',
      'add',
      device,
      'type',
      'veth',
      'peer',
      'name',
      INTERFACE,
      'netns',
      pid,
    ]);
    await testbed.host.run(['ip', 'link', 'set', device, 'up']);
  }
  const [server, client] = ends;
  await redirect(testbed, server.device, client.device);
  await redirect(testbed, client.device, server.device);
}

async function redirect({ host }: Testbed, from: string, to: string): Promise<void> {
  const [link] = JSON.parse(await host.run(['ip', '-j', 'link', 'show', to])) as { ifindex: number }[];
  const object = join(host.machine.folder, `${from}.o`);
  const include = `-I/usr/include/${await run(['uname', '-m'])}-linux-gnu`;
  const flags = ['-O2', '-g', '-target', 'bpf', include, `-DTARGET=${link?.ifindex}`];
  await run([CLANG, ...flags, '-c', source('redirect.bpf.c'), '-o', object]);
  const filter = ['ingress', 'bpf', 'da', 'obj', object, 'sec', 'classifier'];
  await host.run(['tc', 'qdisc', 'add', 'dev', from, 'clsact']);
  await host.run(['tc', 'filter', 'add', 'dev', from, ...filter]);
}

async function setUp({ host }: Testbed, { pid, mac, address }: End, other: End): Promise<void> {
  const inside = (...command: string[]): Promise<string> =>
    host.run(['nsenter', '-t', pid, '-n', ...command]);
  const ip = (...command: string[]): Promise<string> => inside('ip', ...command);
  await ip('link', 'set', INTERFACE, 'address', mac);
  if (address.includes(':')) {
    // dockerd disables IPv6 for interfaces that it has not created
    await inside('sh', '-c', `echo 0 >/proc/sys/net/ipv6/conf/${INTERFACE}/disable_ipv6`);
    await ip('addr', 'add', `${address}/64`, 'dev', INTERFACE, 'nodad');
  } else {
    await ip('addr', 'add', `${address}/24`, 'dev', INTERFACE);
  }
  await ip('link', 'set', INTERFACE, 'up');
  await ip('neigh', 'add', other.address, 'lladdr', other.mac, 'dev', INTERFACE, 'nud', 'permanent');
}
