/** A swarm service `web` with two replicas on a lab host. */
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { IMAGE } from './containers.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

/** The scheduler detects a new plugin within 20 s, and retries failed tasks every 5 s. */
const SCHEDULED_MS = 60_000;
const SERVE = 'hostname >/www/index.html; exec httpd -f -p 80 -h /www';

/** Returns the names of the replicas that answer a container with this role; empty if it is denied. */
export async function answers(host: LabHost, role: string, network: string): Promise<Set<string>> {
  const ask = `for i in 1 2 3 4 5 6 7 8; do curl -s -m 2 http://web || exit 0; done`;
  const flags = ['--rm', '--network', network, '-l', `role=${role}`];
  return new Set((await host.docker('run', ...flags, IMAGE, 'sh', '-c', ask)).split('\n').filter(Boolean));
}

export async function serve(host: LabHost, network: string): Promise<void> {
  const service = [
    'service',
    'create',
    '--detach',
    '--no-resolve-image',
    '--name',
    'web',
    '--network',
    network,
  ];
  await host.docker(...service, '--replicas', '2', '--stop-grace-period', '1s', IMAGE, 'sh', '-c', SERVE);
  await isServed(host);
}

function isServed(host: LabHost): Promise<boolean> {
  const count = ['service', 'ls', '--filter', 'name=web', '--format', '{{.Replicas}}'];
  return until('both replicas run', async () => (await host.docker(...count)) === '2/2', SCHEDULED_MS);
}

export async function endService(host: LabHost, network: string): Promise<void> {
  await host.docker('service', 'rm', 'web');
  await until('its tasks are gone', async () => (await host.docker('ps', '-aq')) === '', SCHEDULED_MS);
  await host.docker('network', 'rm', network);
}

/** Returns the number of addresses that containers use, without the gateways. */
export async function addressesInUse(host: LabHost): Promise<number> {
  const pools = await callApi<api.Pool[]>(host, '/v1/ipam');
  return pools.reduce((sum, pool) => sum + pool.allocated - (pool.gateway === '' ? 0 : 1), 0);
}
