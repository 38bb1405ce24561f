/** Invariants 1 and 2: policy holds for the first packet of a container, and while the agent is killed and starts again. */
import assert from 'node:assert/strict';
import { after, before, describe } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { isLong } from '../support/long.ts';
import { callApi, setPolicy } from './api.ts';
import { type Attachment, ATTACHMENTS } from './attachments.ts';
import { turnBridges } from './bridge-lab.ts';
import { addressOf, remove } from './containers.ts';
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

async function holdsFromStart(host: LabHost, attachment: Attachment): Promise<void> {
  const options = { network: 'lane', labels: ['role=target'], port: 9000 };
  const to = [
    await startReceiver(host, 'target', options),
    await addressOf(host, 'target', 'lane', 6),
  ].filter(Boolean);
  await attachment.ready(host);
  const allowed = await runs(host, ALLOWED_RUNS, 'friend', to);
  const denied =
    (await runs(host, DENIED_RUNS / 2, 'enemy', to)) + (await runs(host, DENIED_RUNS / 2, 'silenced', to));
  assert.equal(allowed, ALLOWED_RUNS * DATAGRAMS);
  assert.equal(denied, DENIED_RUNS * DATAGRAMS);
  const { f: arrived, ...others } = await finish<Record<string, Tally>>(host, 'target');
  assert.deepEqual(others, {});
  // On a bridge, an allowed container loses what it sends while it waits at the gate.
  if (!attachment.isBridge) assert.deepEqual(arrived, { received: allowed, last: DATAGRAMS - 1 });
}

async function holdsThroughKill(host: LabHost, attachment: Attachment): Promise<void> {
  await remove(host);
  const to = await startReceiver(host, 'target', { network: 'lane', labels: ['role=target'], port: 9000 });
  const senders = [
    { name: 'steady', role: 'friend', tag: 'e', fresh: false },
    { name: 'fresh', role: 'friend', tag: 'n', fresh: true },
    { name: 'denied', role: 'enemy', tag: 'd', fresh: true },
  ];
  for (const { name, role, ...stream } of senders) {
    const command = sendCommand({ ...stream, to, port: 9000, count: 0, intervalUs: 5000 });
    await attachment.start(host, name, { network: 'lane', labels: [`role=${role}`], command });
  }
  const denials = async (): Promise<number> =>
    (await callApi<api.BpfMetric[]>(host, '/v1/bpf/metrics'))
      .filter(({ reason }) => reason === 'Policy denied')
      .reduce((sum, { packets }) => sum + packets, 0);
  await host.killAgent();
  await host.agent();
  const earlier = await denials();
  await until('the flows continue with the new agent', async () => (await denials()) > earlier + 100);
  const [steady, fresh] = await Promise.all(senders.map(({ name }) => finish<{ sent: number }>(host, name)));
  assert.deepEqual(await finish<Record<string, Tally>>(host, 'target'), {
    e: { received: steady!.sent, last: steady!.sent - 1 },
    n: { received: fresh!.sent, last: fresh!.sent - 1 },
  });
}

for (const attachment of ATTACHMENTS)
  describe(attachment.title, () => {
    const { isBridge } = attachment;
    // A bridge with IPv6 makes dockerd turn the host into a router, and in the default run other files follow.
    before(() => attachment.createNetwork(firstPacket.host, 'lane', isLong || !isBridge));
    after(async () => {
      const { host } = firstPacket;
      await remove(host);
      await host.docker('network', 'rm', 'lane');
      if (isBridge) await turnBridges(host, false);
    });
    firstPacket.test(
      isBridge
        ? 'no datagram of a denied container arrives, not even the first'
        : 'all datagrams of an allowed container arrive, including the first; none of a denied one',
      (host) => holdsFromStart(host, attachment),
    );
    firstPacket.test(
      'while the agent is killed and starts again, allowed flows lose no datagram, and denied ones pass none',
      (host) => holdsThroughKill(host, attachment),
    );
  });
