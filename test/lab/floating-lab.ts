/** Two hosts that share a service on a floating IPv4 and IPv6 address, and a client in their LAN. */
import type { api } from '../../base/core/index.ts';
import { componentOf } from './api.ts';
import type { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
import type { LabHost } from './host.ts';
import type { LabNamespace } from './namespace.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

export const FLOATING = ['192.168.80.240', 'fd80::240'] as const;
export const SITE_LABELS = ['weir.service=site:80', 'weir.publish=lan:80:80,lan6:80:80'];

/** Starts the backends site1 and site2, one on each host. Returns the client, when both addresses answer it. */
export async function startFloatingSite({ hosts, segment }: ClusterLab, name: string): Promise<LabNamespace> {
  for (const [index, host] of hosts.entries()) await addIpv6(host, index);
  await createOnAll(hosts, 'shop', '--ipv6');
  await hosts[0]!.weir('floating', 'add', 'lan', '192.168.80.240-192.168.80.243');
  await hosts[1]!.weir('floating', 'add', 'lan6', 'fd80::240/126');
  const options = { network: 'shop', labels: SITE_LABELS, flags: ['--restart', 'always'] };
  await Promise.all(hosts.map((host, index) => start(host, `site${index + 1}`, options)));
  const client = await segment.neighbour(name, '192.168.80.67/24', 'fd80::67/64');
  for (const address of FLOATING) await untilServed(client, address);
  return client;
}

export async function addIpv6(host: LabHost, index: number): Promise<void> {
  await host.run(['ip', 'address', 'replace', `fd80::${index + 1}/64`, 'dev', 'eth0', 'nodad']);
}

/** Returns the name of the container that answers; empty if none does. */
export async function pageOf(client: LabNamespace, address: string, port = 80): Promise<string> {
  const url = `http://${address.includes(':') ? `[${address}]` : address}:${port}/`;
  return (await client.attempt(['curl', '-sm2', '--noproxy', '*', url])).stdout.trim();
}

export async function untilServed(client: LabNamespace, address: string, by = /./, port = 80): Promise<void> {
  await until(`${address} leads to ${by.source}`, async () => by.test(await pageOf(client, address, port)));
}

/** Returns the line of `ip address` for an address; empty if the kernel does not have it. */
export async function addressLine(host: LabHost, address: string): Promise<string> {
  return host.run(['ip', '-oneline', 'address', 'show', 'to', address]);
}

/** Waits until exactly one host has an address, and returns its index. */
export function onlyHolder(hosts: readonly LabHost[], address: string): Promise<number> {
  return until(`one host has ${address}`, async () => {
    const has = await Promise.all(hosts.map(async (host) => (await addressLine(host, address)) !== ''));
    return has.filter(Boolean).length === 1 ? has.indexOf(true) : undefined;
  });
}

export async function untilStatus(host: LabHost, state: api.Health, message = /./): Promise<void> {
  let last: api.Component | undefined;
  await until('the line of floating addresses in the status', async () => {
    last = await componentOf(host, 'floating');
    return last?.state === state && message.test(last.message);
  }).catch((cause: unknown) => {
    throw new Error(`not ${state} with ${message.source}: ${JSON.stringify(last)}`, { cause });
  });
}
