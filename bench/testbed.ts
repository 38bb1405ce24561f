/** The Docker host of all benchmarks, with two bridge networks, a weir network, an agent and an image. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Family } from '../base/core/index.ts';
import { LabHost, run, sleep } from '../test/index.ts';

export const IMAGE = 'bench';

/** Duration of one measurement in milliseconds. A short one is exact on the machine of `scripts/run-kernel`. */
export const MS = process.env['WEIR_EMULATED'] === undefined ? '700' : '50';
/** The same for `pairedClosely`. */
export const SHORT_MS = '60';

/** The second bridge network is for comparing the bridge with itself. */
export const NETWORKS = { bridge: 'bench-bridge', again: 'bench-again', weir: 'bench-weir' } as const;

/** IPv6 subnets of the bridge networks. weir allocates its own. */
const SUBNET6 = { bridge: 'fd00:be:1::/64', again: 'fd00:be:2::/64' } as const;

/** Returns the path of a source file in bench/, seen from dist/bench. */
export function source(name: string): string {
  return fileURLToPath(new URL(`../../bench/${name}`, import.meta.url));
}

export class Testbed implements AsyncDisposable {
  /** Further flags of `docker run`. */
  flags: readonly string[] = [];
  readonly host: LabHost;
  /** Path of the traffic program on the host. */
  readonly traffic: string;
  /** Address family of all connections. */
  readonly family: Family;
  #agentPid = 0;
  /** First process of each container. */
  readonly #pids = new Map<string, string>();

  private constructor(host: LabHost, family: Family) {
    this.host = host;
    this.family = family;
    this.traffic = join(host.machine.folder, 'traffic');
  }

  static async start(family: Family = 4, name = 'bench'): Promise<Testbed> {
    const testbed = new Testbed(await LabHost.start({ name }), family);
    try {
      await testbed.#prepare();
      return testbed;
    } catch (error) {
      await testbed[Symbol.asyncDispose]();
      throw error;
    }
  }

  get agentPid(): number {
    return this.#agentPid;
  }

  async #prepare(): Promise<void> {
    const { host } = this;
    await run(['gcc', '-static', '-O2', '-o', this.traffic, source('traffic.c')]);
    await host.image(IMAGE, [this.traffic, 'iperf3']);
    await this.#startAgent();
    const six = this.family === 6;
    for (const name of ['bridge', 'again'] as const) {
      const flags = six ? ['--ipv6', '--subnet', SUBNET6[name]] : [];
      await host.docker('network', 'create', ...flags, NETWORKS[name]);
    }
    const flags = ['--driver', 'weir', '--ipam-driver', 'weir', ...(six ? ['--ipv6'] : [])];
    await host.docker('network', 'create', ...flags, NETWORKS.weir);
  }

  async #startAgent(flags: string[] = []): Promise<void> {
    const { pid } = await this.host.agent(flags);
    this.#agentPid = pid;
  }

  async restartAgent(flags: string[] = []): Promise<void> {
    await this.host.killAgent();
    await this.#startAgent(flags);
  }

  /** Returns the title of a report, with the address family if it is IPv6. */
  titled(title: string): string {
    return this.family === 4 ? title : `${title}, IPv6`;
  }

  /** Starts a container on a network and returns its address. */
  async start(name: string, network: string, command: string[], labels: string[] = []): Promise<string> {
    const own = labels.flatMap((label) => ['--label', label]);
    const flags = ['--name', name, '--network', network, ...own, ...this.flags];
    // NET_ADMIN allows iperf3 to use every congestion control of the kernel
    await this.host.docker('run', '-d', '--cap-add', 'NET_ADMIN', ...flags, IMAGE, ...command);
    const field = this.family === 4 ? 'IPAddress' : 'GlobalIPv6Address';
    const format = `{{.State.Pid}} {{(index .NetworkSettings.Networks "${network}").${field}}}`;
    const [pid = '', address = ''] = (await this.host.docker('inspect', '-f', format, name)).split(' ');
    this.#pids.set(name, pid);
    return address;
  }

  /** Returns the ID of a container's first process. */
  pidOf(name: string): string {
    return this.#pids.get(name) ?? '';
  }

  /** Runs a command in a running container and returns its output. `docker exec` would leave work for Docker. */
  enter(name: string, ...command: string[]): Promise<string> {
    return this.host.run(['nsenter', '-t', this.pidOf(name), '-n', '-m', '--', ...command]);
  }

  /** Returns the parsed output of the traffic program in a running container. The caller defines the type. */
  async measure<T>(name: string, ...command: string[]): Promise<T> {
    return JSON.parse(await this.enter(name, 'traffic', ...command)) as T;
  }

  /** Removes all containers and waits until the host is idle. */
  async clear(): Promise<void> {
    const ids = (await this.host.docker('ps', '-aq')).split('\n').filter(Boolean);
    if (ids.length > 0) await this.host.docker('rm', '-f', ...ids);
    this.flags = [];
    await sleep(500);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.host[Symbol.asyncDispose]();
  }
}

/** Calls `one` for each network and returns the results by network. */
export async function onEachNetwork<T>(
  one: (network: string, name: keyof typeof NETWORKS) => Promise<T>,
): Promise<Record<keyof typeof NETWORKS, T>> {
  return {
    bridge: await one(NETWORKS.bridge, 'bridge'),
    again: await one(NETWORKS.again, 'again'),
    weir: await one(NETWORKS.weir, 'weir'),
  };
}
