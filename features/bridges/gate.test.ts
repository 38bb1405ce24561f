import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Netlink } from '../../base/kernel/index.ts';
import { hasPortName, wakeNeighbours } from './gate.ts';

test("only a name of Docker's form counts as one of its ports", () => {
  const names = ['veth1234567', 'veth123456', 'veth12345678', 'tap01234567', 'veth10001i0'];
  assert.deepEqual(names.filter(hasPortName), ['veth1234567']);
});

test('the host asks again only for the addresses of the admitted container that it has learned', () => {
  const [ipv4, ipv6, mac] = ['172.18.0.2', 'fd00::2', '02:00:00:00:00:02'];
  const stepsFor = (master: number, change = {}): string[] => {
    const steps: string[] = [];
    const netlink = sketchOf<Netlink>({
      link: () => ({ master }),
      neighbours: () => [ipv4, '172.18.0.3', ipv6].map((address) => ({ address, mac, ...change })),
      deleteNeighbour: ({ address }) => void steps.push(`forget ${address}`),
      resolveNeighbour: ({ address }) => void steps.push(`ask ${address}`),
    });
    wakeNeighbours(netlink, 9, { ipv4, ipv6 });
    return steps;
  };
  assert.deepEqual(stepsFor(1), [`forget ${ipv4}`, `ask ${ipv4}`, `forget ${ipv6}`, `ask ${ipv6}`]);
  assert.deepEqual([stepsFor(0), stepsFor(1, { mac: '' }), stepsFor(1, { permanent: true })], [[], [], []]);
});
