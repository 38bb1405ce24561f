/** Several sites, each a cluster with default settings, and an Internet between their routers. */
import assert from 'node:assert/strict';
import { capture } from './encrypted-lab.ts';
import { MeshSite, type SiteOptions } from './mesh-site.ts';
import { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

/** What all sites have, unless their own options differ. */
export type MeshLabOptions = Omit<SiteOptions, 'name'>;

/** Waits for all, so that nothing still starts while the lab is removed. Then rejects with the first error. */
async function settle(steps: Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(steps);
  await Promise.all(steps);
}

let labs = 0;

export class MeshLab implements AsyncDisposable {
  readonly sites: MeshSite[] = [];
  /** Routes between the sites. It has a device for each, with the site's name. */
  readonly internet: LabNamespace;

  private constructor(internet: LabNamespace) {
    this.internet = internet;
  }

  /** Starts the sites with their agents and the image of the tests. They are not yet in a mesh. */
  static async start(sites: readonly SiteOptions[], options: MeshLabOptions = {}): Promise<MeshLab> {
    const prefix = `mesh${++labs}`;
    const lab = new MeshLab(await LabNamespace.start(`${prefix}-internet`));
    try {
      await settle(
        sites.map(async (own, index) => {
          const site = await MeshSite.start({ ...options, ...own }, index + 1, prefix);
          lab.sites[index] = site;
          await site.link(lab.internet);
          await site.prepare();
        }),
      );
      return lab;
    } catch (error) {
      await lab[Symbol.asyncDispose]();
      throw error;
    }
  }

  site(name: string): MeshSite {
    const site = this.sites.find((each) => each.name === name);
    assert.ok(site !== undefined, `the lab has no site ${name}`);
    return site;
  }

  /** Runs `weir mesh init` in these sites, or in all. */
  async init(...names: string[]): Promise<void> {
    const sites = names.length === 0 ? this.sites : names.map((name) => this.site(name));
    await settle(sites.map(({ host, name, cidr }) => host.weir('mesh', 'init', name, '--cidr', cidr)));
  }

  /** Returns a new token of a site. */
  async token(name: string): Promise<string> {
    const output = await this.site(name).host.weir('mesh', 'token');
    return /mesh connect (\S+)/.exec(output)?.[1] ?? output;
  }

  /** Runs `weir mesh connect` in `caller` with a token of `inviter`, which must not be behind NAT, and waits. */
  async connect(inviter: string, caller: string): Promise<void> {
    await this.site(caller).host.weir('mesh', 'connect', await this.token(inviter));
    await this.untilState(inviter, caller, 'connected');
    await this.untilState(caller, inviter, 'connected');
  }

  /** Waits until `weir mesh status` shows this state of a peer on each host of a site. */
  async untilState(name: string, peer: string, state: string, timeoutMs?: number): Promise<void> {
    for (const host of this.site(name).hosts) {
      const hasState = async (): Promise<boolean> => {
        const { stdout } = await host.attemptWeir('mesh', 'status', '-o', 'json');
        const peers = JSON.parse(stdout || '[]') as { name: string; state: string }[];
        return peers.some((each) => each.name === peer && each.state === state);
      };
      await until(`${peer} is ${state} on ${host.machine.name}`, hasState, timeoutMs);
    }
  }

  /** Creates a mesh network of this name in each site. */
  createNetwork(name: string, ...flags: string[]): Promise<void> {
    return settle(this.sites.map((site) => site.createNetwork(name, ...flags)));
  }

  /** Sets the MTU of the links of all routers. The hosts keep 1500. */
  async setMtu(mtu: number): Promise<void> {
    for (const site of this.sites) await site.setMtu(this.internet, mtu);
  }

  /** Captures what a site sends and receives, with a filter of tcpdump. The result ends that, and returns the file. */
  capture(name: string, filter = ''): Promise<() => Promise<Buffer>> {
    return capture({ machine: this.internet }, filter, name);
  }

  /** Returns the last lines of all agents, for the report of a failed test. */
  agentLogs(lines = 30): string {
    const hosts = this.sites.flatMap((site) => site.hosts);
    return hosts.map((host) => `--- agent of ${host.machine.name}\n${host.agentLog(lines)}`).join('\n');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await settle(this.sites.map((site) => site[Symbol.asyncDispose]()).filter(Boolean));
    await this.internet[Symbol.asyncDispose]();
  }
}
