/** Tests that share a lab host. Each one has its own networks and containers, which are removed at its end. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { withLong, type WithLong } from '../support/long.ts';
import { callApi } from './api.ts';
import { importLabImage, remove } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { type Lab, lab } from './lab-test.ts';
import { type Result, until } from './run.ts';

type NetworkTest = (
  title: string,
  names: string[],
  body: (host: LabHost, context: TestContext) => Promise<void>,
) => void;

/** Creates a network with weir's network driver and IPAM driver. */
export async function create(host: LabHost, name: string, ...flags: string[]): Promise<void> {
  await host.docker('network', 'create', ...DRIVERS, ...flags, name);
}

/** Creates a network for containers of all these hosts, and waits until each host has it. */
export async function createOnAll(
  hosts: readonly LabHost[],
  name: string,
  ...flags: string[]
): Promise<void> {
  await create(hosts[0]!, name, '-o', 'weir.span=cluster', ...flags);
  for (const host of hosts) await until('the host has the network', () => hasNetwork(host, name));
}

export function hasNetwork(host: LabHost, name: string): Promise<boolean> {
  return host.dockerHas(`/networks/${name}`);
}

/** Repeats the removal while Docker refuses it. Returns Docker's last refusal, or an empty text. */
async function removeNetworks(host: LabHost, names: readonly string[]): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    const { stderr } = await host.attemptDocker('network', 'rm', ...names);
    const refusals = stderr
      .split('\n')
      .filter((line) => line.startsWith('Error') && !/no such network|not found/i.test(line));
    if (refusals.length === 0 || attempt === 10) return refusals.join('\n');
    await sleep(500);
  }
}

/** Starts a host with an agent for `withNetworks`. */
export function networkTests(name: string, agentFlags: string[] = []): WithLong<NetworkTest> {
  const prepare = async (host: LabHost): Promise<void> => {
    await importLabImage(host);
    await host.agent(agentFlags);
  };
  return withNetworks(lab({ name }, prepare));
}

/** Each test declares the networks that it creates. Nothing of a test may be left, even if it failed. */
export function withNetworks(host: Lab): WithLong<NetworkTest> {
  return withLong<NetworkTest>((title, names, body) =>
    host.test(title, async (running, context) => {
      let refusal: string;
      try {
        await body(running, context);
      } finally {
        await remove(running);
        refusal = await removeNetworks(running, names);
      }
      assert.deepEqual(await callApi<api.Endpoint[]>(running, '/v1/endpoints'), []);
      assert.deepEqual(await callApi<api.Network[]>(running, '/v1/networks'), [], refusal || undefined);
    }),
  );
}

/** Asserts that the command failed and that exactly one line of its error matches. */
export function refused({ code, stderr }: Result, right: RegExp): void {
  assert.notEqual(code, 0, `did not fail: ${right.source}`);
  assert.equal(stderr.split('\n').filter((line) => right.test(line)).length, 1, stderr);
}
