/** Several Docker hosts on one segment, with an etcd server beside them. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { importLabImage } from './containers.ts';
import { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

/** Addresses on the segment: those of the hosts end with their number, that of the etcd server with 9. */
export const SEGMENTS = {
  4: { start: '192.168.80.', bits: 24 },
  6: { start: 'fd80::', bits: 64 },
} as const;

export interface ClusterLabOptions {
  /** The addresses of the segment without their last number, and their prefix length. */
  addresses: { start: string; bits: number };
  isWithoutDocker?: boolean;
  /** Starts no etcd server. */
  isWithoutEtcd?: boolean;
  prefersNewDockerd?: boolean;
}

export class ClusterLab implements AsyncDisposable {
  readonly hosts: LabHost[] = [];
  readonly segment: Lan;
  /** Flags of an agent that uses the etcd server. */
  readonly flags: readonly string[];
  /** The machine of the etcd server, which is also the router of the hosts. */
  readonly router: LabNamespace;
  readonly #url: string;
  #etcd: ReturnType<LabNamespace['background']> | undefined;

  private constructor(segment: Lan, store: LabNamespace, etcd: string) {
    this.segment = segment;
    this.router = store;
    this.#url = `http://${etcd.includes(':') ? `[${etcd}]` : etcd}:2379`;
    this.flags = ['--kvstore', 'etcd', '--etcd', this.#url];
  }

  /** Starts hosts with these names, at 192.168.80.1 and following, without agents. */
  static start(...names: string[]): Promise<ClusterLab> {
    return ClusterLab.startWith(names, { addresses: SEGMENTS[4] });
  }

  /** Starts hosts that have only IPv6 addresses: fd80::1 and following. */
  static startIpv6(...names: string[]): Promise<ClusterLab> {
    return ClusterLab.startWith(names, { addresses: SEGMENTS[6] });
  }

  static async startWith(names: string[], options: ClusterLabOptions): Promise<ClusterLab> {
    const { addresses, isWithoutDocker = false, isWithoutEtcd = false, prefersNewDockerd = false } = options;
    const { start, bits } = addresses;
    const etcd = `${start}9`;
    const segment = await Lan.start(`${names[0]}-lan`);
    const store = await segment.neighbour(`${names[0]}-store`, `${etcd}/${bits}`);
    const cluster = new ClusterLab(segment, store, etcd);
    if (!isWithoutEtcd) cluster.startEtcd();
    try {
      for (const [index, name] of names.entries()) {
        const lan = { segment, address: `${start}${index + 1}/${bits}`, gateway: etcd };
        cluster.hosts.push(await LabHost.start({ name, lan, isWithoutDocker, prefersNewDockerd }));
      }
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Starts the agents of all hosts, and imports the image of the tests. */
  async prepare(flags?: readonly string[]): Promise<void> {
    for (const [index, host] of this.hosts.entries()) {
      await importLabImage(host);
      await this.startAgent(index, flags);
    }
  }

  /** Default: the agents use the etcd server of this segment. */
  async startAgent(index: number, flags = this.flags): Promise<void> {
    await this.hosts[index]!.agent(['--node-name', `node${index + 1}`, ...flags]);
  }

  /** Kills the agent of a host, and starts it again. */
  async restartAgent(index: number, flags = this.flags): Promise<void> {
    await this.hosts[index]!.killAgent();
    await this.startAgent(index, flags);
  }

  /** Makes hosts a cluster that weir manages, and waits until three of them have its data, or one of two. */
  async unite(hosts: readonly LabHost[] = this.hosts, timeoutMs = 60_000): Promise<void> {
    const [first, ...others] = hosts as [LabHost, ...LabHost[]];
    const [, token = ''] = /cluster join (\S+)/.exec(await first.weir('cluster', 'init')) ?? [];
    for (const host of others) await host.weir('cluster', 'join', token);
    const usesAll = new RegExp(`(:2479.*){${hosts.length < 3 ? 1 : 3}}`);
    for (const host of hosts)
      await until(
        'the agent uses all members of etcd',
        async () => usesAll.test((await host.attemptWeir('status')).stdout),
        timeoutMs,
      );
  }

  startEtcd(): void {
    const flags = [
      '--listen-client-urls',
      this.#url,
      '--advertise-client-urls',
      this.#url,
      '--log-level',
      'error',
    ];
    this.#etcd = this.router.background(['etcd', '--data-dir', `${this.router.folder}/etcd`, ...flags]);
  }

  killEtcd(): void {
    this.#etcd?.kill('SIGKILL');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const host of this.hosts) {
      // a member of etcd continues after its agent
      await host.attempt(['sh', '-c', 'kill $(cat /var/lib/weir/cluster/etcd.pid)']);
      await host[Symbol.asyncDispose]();
    }
    await this.segment[Symbol.asyncDispose]();
  }
}

/** Pings a container from a machine with a forged source address, until its host has dropped two packets for that. */
export async function expectForgedPingsDropped(
  machine: LabNamespace,
  host: LabHost,
  container: string,
): Promise<void> {
  await until('pings are dropped, as packets of another host', async () => {
    const ping = await machine.attempt(['busybox', 'ping', '-c', '1', '-W', '1', container]);
    assert.notEqual(ping.code, 0, ping.stdout);
    const metrics = await host.weirJson<api.BpfMetric[]>('bpf', 'metrics', 'list');
    return metrics.some(
      ({ reason, packets }) =>
        reason === 'Source address does not belong to the sending host' && packets >= 2,
    );
  });
}
