/** Invariant 1: no packet of a container is forwarded before its policy is enforced, no matter how early it is sent. */
import assert from 'node:assert/strict';
import { sized } from '../../base/core/long.test-support.ts';
import { isLong } from '../support/long.ts';
import { setPolicy } from './api.ts';
import { addressOf } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { finish, send, startReceiver } from './probe.ts';
import type { Tally } from './probe.ts';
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
