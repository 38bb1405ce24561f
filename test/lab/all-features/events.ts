/** What happens to hosts. Each event ends when agent, dockerd and containers run again. */
import type { LabHost } from '../host.ts';
import { killProxies, killResolver } from '../proxies.ts';
import { until } from '../run.ts';
import { flushConntrack } from '../sockets.ts';
import type { Site } from './site.ts';
import { expectDenies } from './verify.ts';

type Event = (site: Site, hosts: readonly LabHost[]) => Promise<unknown>;

function onEach(action: (site: Site, host: LabHost) => Promise<unknown>): Event {
  return (site, hosts) => Promise.all(hosts.map((host) => action(site, host)));
}

/** Kills processes, tries the denies while no agent runs, and starts the agents again. */
function whileAgentIsDown(action: (host: LabHost) => Promise<void>): Event {
  return async (site, hosts) => {
    await Promise.all(hosts.map((host) => site.killAgent(host).then(() => action(host))));
    await expectDenies(site);
    await Promise.all(hosts.map((host) => site.startAgent(host)));
  };
}

/** The agent starts before dockerd, as its unit for systemd demands. */
async function reboot(site: Site, host: LabHost): Promise<void> {
  site.workload.release(host);
  await host.reboot();
  await site.configure(host);
  await site.startAgent(host);
  await host.startDockerd();
}

async function restartDockerd(site: Site, host: LabHost): Promise<void> {
  site.workload.release(host);
  await host.stopDockerd();
  await host.startDockerd();
}

export const EVENTS = {
  'a reboot': onEach(reboot),
  'a kill of agent and proxies': whileAgentIsDown((host) => killProxies(host).then(() => killResolver(host))),
  'a restart of dockerd': onEach(restartDockerd),
  'a kill of the agent': whileAgentIsDown(async () => {}),
  'a kill of the proxies': onEach((_, host) => killProxies(host)),
  'a kill of the resolver': onEach((_, host) => killResolver(host)),
  "a deletion of weir's devices": onEach(async (_, host) => {
    for (const device of ['weirl7', 'weirdns', 'weir-vxlan'])
      await host.run(['ip', 'link', 'delete', device]);
  }),
  'a loss of the host firewall and of all tracked connections': onEach(async (_, host) => {
    await host.run(['nft', 'delete', 'table', 'inet', 'weir-firewall']);
    flushConntrack(host.machine);
    const counter = ['nft', 'list', 'chain', 'inet', 'weir-firewall', 'dropped'];
    await until('the table is back', async () => (await host.machine.attempt(counter)).code === 0);
  }),
} satisfies Record<string, Event>;

export type EventName = keyof typeof EVENTS;

export async function happen(site: Site, name: EventName, hosts: readonly LabHost[]): Promise<void> {
  await EVENTS[name](site, hosts);
  await site.workload.follow();
}
