/** What the tests of `weir protect` and `weir review` share: sites outside, services of a project, and the review. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { type ContainerOptions, start } from './containers.ts';
import type { LabHost } from './host.ts';
import type { Lan } from './lan.ts';
import { plugIn } from './scene.ts';

export const [HOST, ROUTER, PUBLIC] = ['192.168.83.1', '192.168.83.2', '203.0.113.7'];
export const DNS_SERVER = [
  process.execPath,
  fileURLToPath(new URL('dns-server.js', import.meta.url)),
  ...['api', 'ads', 'new', 'backup'].map((name) => `${name}.example=${PUBLIC}`),
];

/** Starts a router with a DNS server, and sites on ports 80, 443 and 8000 of itself and of all of 203.0.113.0/24. */
export async function startSites(lan: Lan, host: LabHost): ReturnType<Lan['neighbour']> {
  const outside = await lan.neighbour('sites', `${ROUTER}/24`);
  await outside.run(['ip', 'route', 'add', 'local', '203.0.113.0/24', 'dev', 'lo']);
  await plugIn(host, { segment: lan, address: `${HOST}/24`, gateway: ROUTER });
  await outside.run(['sh', '-c', 'echo site >/run/index.html']);
  for (const port of ['80', '443', '8000'])
    outside.background(['busybox', 'httpd', '-f', '-p', port, '-h', '/run']);
  await once(outside.background(DNS_SERVER).stdout!, 'data');
  await host.setResolvConf(`nameserver ${ROUTER}\n`);
  return outside;
}

/** Starts the container `shop-SERVICE-1` as Compose would, and returns its address. */
export function startService(
  host: LabHost,
  service: string,
  { network, labels = [], flags = [] }: ContainerOptions,
): Promise<string> {
  return start(host, `shop-${service}-1`, {
    network,
    labels: ['com.docker.compose.project=shop', `com.docker.compose.service=${service}`, ...labels],
    flags: [...(network === 'bridge' ? [] : ['--network-alias', service]), ...flags],
  });
}

export async function fetches(host: LabHost, container: string, ...urls: string[]): Promise<void> {
  for (const url of urls)
    await eventually(() => host.runIn(container, 'curl', '-sSf', '--connect-timeout', '2', url));
}

export function protect(host: LabHost, request: api.ProtectionRequest): Promise<api.ProtectionChange> {
  return callApi(host, '/v1/protection', request, 'POST');
}

const entryText = ({ kind, client, server, port }: api.ReviewEntry): string =>
  `${kind} ${client} ${server} ${port}`.trim();

/** Returns the open entries by texts such as `denied shop/web shop/db 80/tcp`. */
export async function openEntries(host: LabHost): Promise<Map<string, api.ReviewEntry>> {
  const { entries } = await callApi<api.Review>(host, '/v1/review');
  return new Map(entries.map((entry) => [entryText(entry), entry]));
}

export function entryId(host: LabHost, text: string): Promise<string> {
  return eventually(async () => {
    const entries = await openEntries(host);
    return entries.get(text)?.id ?? assert.fail(`${text} is not among: ${[...entries.keys()].join('; ')}`);
  });
}

export async function decide(
  host: LabHost,
  action: 'allow' | 'deny',
  text: string,
  seconds?: number,
): Promise<void> {
  await callApi(host, '/v1/review', { action, ids: [await entryId(host, text)], seconds }, 'POST');
}
