/** Invariants 1 and 2: policy holds for the first packet of a container, and while the agent is killed and starts again. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { isLong } from '../support/long.ts';
import { callApi, setPolicy } from './api.ts';
import { addressOf, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { finish, send, sendCommand, startReceiver } from './probe.ts';
import type { Tally } from './probe.ts';
import { until } from './run.ts';
import { scene } from './scene.ts';

const DENIED_RUNS = sized(4, 20, 1000);
const ALLOWED_RUNS = isLong ? 10 : 2;
const DATAGRAMS = 10;
const AT_ONCE = 3;

const firstPacket = scene('restarts', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, '--ipv6', 'lane');
  await setPolicy(host, [
    {
      endpointSelector: { matchLabels: { role: 'target' } },
      ingress: [{ fromEndpoints: [{ matchLabels: { role: 'friend' } }] }],
    },
    {
      endpointSelector: { matchLabels: { role: 'silenced' } },
      egress: [{ toEndpoints: [{ matchLabels: { role: 'nobody' } }] }],
    },
  ]);
});

/**
 * Runs `count` short-lived senders, a few at a time, alternating between IPv4 and IPv6. Returns the number of datagrams
 * that their kernels accepted.
 */
async function runs(host: LabHost, count: number, role: string, to: string[]): Promise<number> {
  let started = 0;
  let sent = 0;
  const worker = async (): Promise<void> => {
    while (started++ < count) {
      const stream = {
        tag: role[0] ?? '',
        to: to[started % to.length] ?? '',
        port: 9000,
        count: DATAGRAMS,
        intervalUs: 1000,
      };
      const taken = await send(host, { network: 'lane', labels: [`role=${role}`] }, stream);
      sent += taken; // a separate statement, because other runs change `sent` concurrently
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  return sent;
}

firstPacket.test(
  'all datagrams of an allowed container arrive, including the first; none of a denied one',
  async (host) => {
    const options = { network: 'lane', labels: ['role=target'], port: 9000 };
    const to = [await startReceiver(host, 'target', options), await addressOf(host, 'target', 'lane', 6)];
    const allowed = await runs(host, ALLOWED_RUNS, 'friend', to);
    const denied =
      (await runs(host, DENIED_RUNS / 2, 'enemy', to)) + (await runs(host, DENIED_RUNS / 2, 'silenced', to));
    assert.equal(allowed, ALLOWED_RUNS * DATAGRAMS);
    assert.equal(denied, DENIED_RUNS * DATAGRAMS);
    const tallies = await finish<Record<string, Tally>>(host, 'target');
    assert.deepEqual(tallies, { f: { received: allowed, last: DATAGRAMS - 1 } });
  },
);

firstPacket.test(
  'while the agent is killed and starts again, allowed flows lose no datagram, and denied ones pass none',
  async (host) => {
    await remove(host);
    const to = await startReceiver(host, 'target', { network: 'lane', labels: ['role=target'], port: 9000 });
    const senders = [
      { name: 'steady', role: 'friend', tag: 'e', fresh: false },
      { name: 'fresh', role: 'friend', tag: 'n', fresh: true },
      { name: 'denied', role: 'enemy', tag: 'd', fresh: true },
    ];
    for (const { name, role, ...stream } of senders) {
      const command = sendCommand({ ...stream, to, port: 9000, count: 0, intervalUs: 5000 });
      await start(host, name, { network: 'lane', labels: [`role=${role}`], command });
    }
    const denials = async (): Promise<number> =>
      (await callApi<api.BpfMetric[]>(host, '/v1/bpf/metrics'))
        .filter(({ reason }) => reason === 'Policy denied')
        .reduce((sum, { packets }) => sum + packets, 0);
    await host.killAgent();
    await host.agent();
    const before = await denials();
    await until('the flows continue with the new agent', async () => (await denials()) > before + 100);
    const [steady, fresh] = await Promise.all(
      senders.map(({ name }) => finish<{ sent: number }>(host, name)),
    );
    assert.deepEqual(await finish<Record<string, Tally>>(host, 'target'), {
      e: { received: steady!.sent, last: steady!.sent - 1 },
      n: { received: fresh!.sent, last: fresh!.sent - 1 },
    });
  },
);
