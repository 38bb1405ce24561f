/** What the tests of rules on Docker's own bridges share. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { type ContainerOptions, start } from './containers.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

export async function turnBridges(host: LabHost, on: boolean): Promise<void> {
  await callApi(host, '/v1/bridges', { on }, 'PUT');
}

/** Returns the names of Docker's ports that the agent has not admitted. */
export async function waitingPorts(host: LabHost): Promise<string[]> {
  const links = await host.run(['ip', '-o', 'link', 'show', 'group', 'default']);
  return links.match(/(?<=: )veth\w{7}(?=@.* master )/g) ?? [];
}

export async function allAdmitted(host: LabHost): Promise<void> {
  await until('all ports are admitted', async () => (await waitingPorts(host)).length === 0);
}

/** Starts a container on a bridge, and waits for its rules, which Docker does not. Returns its address. */
export async function startBridged(host: LabHost, name: string, options: ContainerOptions): Promise<string> {
  const address = await start(host, name, options);
  await allAdmitted(host);
  return address;
}

/** Returns the number of packets that the programs have dropped for a reason. */
export async function drops(host: LabHost, reason: RegExp): Promise<number> {
  const metrics = await callApi<api.BpfMetric[]>(host, '/v1/bpf/metrics');
  return metrics.filter((each) => reason.test(each.reason)).reduce((sum, { packets }) => sum + packets, 0);
}

/** Asserts that an attempt fails, and that a rule is the cause. */
export async function isDenied(host: LabHost, attempt: () => Promise<{ code: number }>): Promise<void> {
  const before = await drops(host, /^Policy/);
  await until('policy drops a packet', async () => {
    assert.notEqual((await attempt()).code, 0, 'the connection is allowed');
    return (await drops(host, /^Policy/)) > before;
  });
}
