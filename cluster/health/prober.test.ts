import assert from 'node:assert/strict';
import { test } from 'node:test';
import { longTest, sized } from '../../base/core/long.test-support.ts';
import type { ProbeReply } from './prober.ts';
import { Prober, type ProbeTransport } from './prober.ts';

const MTU = 1450;
const STEP_MS = 10;

interface Host {
  name: string;
  prober: Prober;
  nextRound: number;
  replies: { at: number; reply: ProbeReply }[];
  isAlerted: boolean;
  isDown: boolean;
  /** Without an agent it answers, but sends nothing. */
  hasAgent: boolean;
  sent: number;
}

/** Hosts in simulated time. Their names are their addresses. */
class Network {
  readonly hosts: Host[];
  passes: (from: Host, to: Host, size: number) => boolean = () => true;
  latencyMs = 0;
  /** Each "HOST → OTHER" that has become unreachable. */
  readonly losses: string[] = [];
  #now = 0;

  constructor(count: number) {
    const names = Array.from({ length: count }, (_, index) => `host${1000 + index}`);
    this.hosts = names.map((name, index) => {
      const prober = new Prober(name);
      const others = names.filter((address) => address !== name);
      prober.set(new Map(others.map((address) => [address, { address, mtu: MTU }])));
      prober.onChange.add((changed) => {
        for (const other of changed)
          if (other.state === 'unreachable') this.losses.push(`${name} → ${other.name}`);
      });
      const nextRound = (index * 137) % 400;
      return {
        name,
        prober,
        nextRound,
        replies: [],
        isAlerted: false,
        isDown: false,
        hasAgent: true,
        sent: 0,
      };
    });
    this.run(3_000);
  }

  run(ms: number): void {
    for (const end = this.#now + ms; this.#now < end; this.#now += STEP_MS)
      for (const host of this.hosts)
        if (host.hasAgent && host.nextRound <= this.#now)
          host.nextRound = this.#now + host.prober.round(this.#transport(host));
  }

  /** Returns the states that the hosts which are up have for some others. */
  statesOf(others: readonly Host[]): string[] {
    const up = this.hosts.filter((host) => !host.isDown && !others.includes(host));
    return [...new Set(up.flatMap(({ prober }) => others.map(({ name }) => prober.hosts.get(name)!.state)))];
  }

  #transport(from: Host): ProbeTransport {
    return {
      send: ({ address, size, token, isAlert }) => {
        from.sent++;
        const to = this.hosts[Number(address.slice(4)) - 1000]!;
        if (from.isDown || to.isDown || !this.passes(from, to, size)) return;
        to.isAlerted ||= isAlert;
        const reply = { address, size, token, latencyMs: this.latencyMs, boot: 1, idleSeconds: 0 };
        from.replies.push({ at: this.#now + this.latencyMs, reply });
      },
      receive: (onReply) => {
        while ((from.replies[0]?.at ?? Infinity) <= this.#now) onReply(from.replies.shift()!.reply);
        const { isAlerted } = from;
        from.isAlerted = false;
        return isAlerted;
      },
    };
  }
}

for (const [count, lost] of [
  [2, 1],
  [3, 1],
  [sized(80, 200), 1],
  [sized(80, 200), sized(24, 60)],
] as const)
  test(`all of ${count} hosts notice within 3 s that ${lost} of them fail, and that they return`, () => {
    const network = new Network(count);
    const failing = network.hosts.slice(0, lost);
    for (const phase of [0, 130, 270]) {
      network.run(phase);
      for (const host of failing) host.isDown = true;
      network.run(2_800);
      assert.deepEqual(network.statesOf(failing), ['unreachable']);
      for (const host of failing) host.isDown = false;
      network.run(2_800);
      assert.deepEqual(network.statesOf(failing), ['reachable']);
    }
  });

longTest('a host sends as many probes in a cluster of 300 hosts as in one of 100', () => {
  const [small = 0, large = 0] = [100, 300].map((count) => {
    const network = new Network(count);
    const before = network.hosts[0]!.sent;
    network.run(10_000);
    return network.hosts[0]!.sent - before;
  });
  assert.ok(small > 0 && large <= 1.05 * small, `${small} and ${large}`);
});

test('a broken path between two distant hosts counts only for these two', () => {
  const network = new Network(100);
  const pair = [network.hosts[0]!, network.hosts[50]!];
  network.passes = (from, to) => !pair.includes(from) || !pair.includes(to);
  network.run(10_000);
  assert.deepEqual(network.losses.toSorted(), ['host1000 → host1050', 'host1050 → host1000']);
});

test('a stalled agent loses no host, and is not lost', () => {
  const network = new Network(5);
  network.hosts[0]!.hasAgent = false;
  network.run(60_000);
  network.hosts[0]!.hasAgent = true;
  network.run(5_000);
  assert.deepEqual(network.losses, []);
});

test('a slow path that loses every tenth packet stays reachable, with its full MTU', () => {
  const network = new Network(10);
  let random = 1;
  network.passes = () => (random = (random * 48_271) % 0x7fff_ffff) % 10 !== 0;
  network.latencyMs = 300;
  network.run(60_000);
  assert.deepEqual(network.losses, []);
  const sizes = network.hosts.flatMap(({ prober }) => [...prober.hosts.values()].map(({ mtu }) => mtu.size));
  assert.deepEqual([...new Set(sizes)], [MTU]);
});

test('finds the exact size above which a path drops packets, and follows its changes', () => {
  const network = new Network(10);
  for (const limit of [1350, 1449, 1023, 1024, MTU]) {
    network.passes = (_from, _to, size) => size <= limit;
    network.run(8_000);
    for (const name of ['host1001', 'host1005'])
      assert.equal(network.hosts[0]!.prober.hosts.get(name)?.mtu.size, limit, name);
  }
  assert.deepEqual(network.losses, []);
});

test('replies without the token of the request keep no host reachable', () => {
  const prober = new Prober('host1');
  prober.set(new Map([['host2', { address: '192.0.2.2', mtu: MTU }]]));
  const forged = { address: '192.0.2.2', size: 0, token: 1n, latencyMs: 1, boot: 1, idleSeconds: 0 };
  const receive = (onReply: (reply: ProbeReply) => void): boolean => {
    onReply(forged);
    return false;
  };
  for (let round = 0; round < 10; round++) prober.round({ send: () => {}, receive });
  assert.equal(prober.hosts.get('host2')?.state, 'unreachable');
});

test('no host is lost while this one cannot send', () => {
  const prober = new Prober('host1');
  prober.set(new Map([['host2', { address: '192.0.2.2', mtu: MTU }]]));
  const send = (): void => {
    throw new Error('no device');
  };
  for (let round = 0; round < 10; round++) assert.throws(() => prober.round({ send, receive: () => false }));
  assert.equal(prober.hosts.get('host2')?.state, 'unknown');
});

test('without alerts, a round at rest has at most 12 probes for 100 or 1,000 hosts, whether they answer or not', () => {
  const countProbes = (count: number, doAnswer: boolean): number => {
    const prober = new Prober('');
    const names = Array.from({ length: count }, (_, index) => `host${index}`);
    prober.set(new Map(names.map((address) => [address, { address, mtu: MTU }])));
    const replies: ProbeReply[] = [];
    let sent = 0;
    const transport: ProbeTransport = {
      send: (request) => {
        sent++;
        if (doAnswer) replies.push({ ...request, latencyMs: 0, boot: 1, idleSeconds: 0 });
      },
      receive: (onReply) => {
        for (const reply of replies.splice(0)) onReply(reply);
        return false;
      },
    };
    for (let round = 0; round < 20; round++) prober.round(transport);
    sent = 0;
    prober.round(transport);
    return sent;
  };
  for (const doAnswer of [true, false])
    assert.ok(countProbes(1_000, doAnswer) <= 12 && countProbes(100, doAnswer) <= 12);
});

test('at 600 ms and 5 % loss each way, no host counts as failed and no MTU as smaller, until one really fails', () => {
  const network = new Network(8);
  let seed = 1;
  network.latencyMs = 600;
  network.run(5_000);
  network.passes = () => (seed = (seed * 48_271) % 0x7fffffff) % 10 > 0;
  const sizes = new Set<number | undefined>();
  for (let second = 0; second < 900; second++) {
    network.run(1_000);
    for (const { prober } of network.hosts) for (const { mtu } of prober.hosts.values()) sizes.add(mtu.size);
  }
  assert.deepEqual([network.losses, [...sizes]], [[], [MTU]]);
  network.hosts[0]!.isDown = true;
  network.run(6_000);
  assert.deepEqual(network.statesOf([network.hosts[0]!]), ['unreachable']);
});
