/** Two hosts with a service on both, for tests of probes. */
import type { TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { componentOf } from './api.ts';
import type { ClusterLab } from './cluster-lab.ts';
import { start } from './containers.ts';
import type { LabHost } from './host.ts';
import { createOnAll } from './network-tests.ts';
import { until } from './run.ts';

/** Starts the backends site1 and site2, one on each host. */
export async function startSite({ hosts }: ClusterLab): Promise<void> {
  await createOnAll(hosts, 'shop');
  for (const [index, host] of hosts.entries())
    await start(host, `site${index + 1}`, { network: 'shop', labels: ['weir.service=site:80'] });
}

/** Returns the state of site2 as a backend. */
export async function stateOfBackend(host: LabHost): Promise<string | undefined> {
  const services = await host.weirJson<api.Service[]>('service', 'list');
  return services.flatMap(({ backends }) => backends).find(({ node }) => node === 'node2')?.state;
}

/** Returns the line of `weir status` about other hosts. */
export async function healthLine(host: LabHost): Promise<string> {
  return (await componentOf(host, 'health'))?.message ?? '';
}

/** Returns the exit code of `weir health`, and the only other host. */
export async function otherHost(host: LabHost): Promise<api.HostHealth & { code: number }> {
  const { code, stdout } = await host.attemptWeir('health', '-o', 'json');
  return { ...(JSON.parse(stdout) as api.ClusterHealth).hosts[0]!, code };
}

/** Waits for a condition, and reports the time in the output of the test. */
export async function timed(
  context: TestContext,
  what: string,
  isDone: () => Promise<boolean>,
): Promise<void> {
  const begin = performance.now();
  await until(what, isDone, 40_000);
  context.diagnostic(`${what}: ${Math.round(performance.now() - begin)} ms`);
}
