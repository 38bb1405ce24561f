import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../base/core/index.ts';
import type { InterfaceAddress, Link } from '../../base/kernel/index.ts';
import type { Announcer } from './announcer.ts';
import { electRole } from './holding.ts';
import { Holding, type Situation } from './holding.ts';
import { NeighbourAnnouncer } from './neighbour-announcer.ts';
import type { Offer } from './reports.ts';

const ADDRESS = '192.0.2.240';
const LINK: Link = {
  index: 2,
  name: 'eth0',
  mac: '02:00:00:00:00:01',
  framed: true,
  mtu: 1500,
  up: true,
  carrier: true,
  loopback: false,
};
const PRESENT: InterfaceAddress = {
  ifindex: 2,
  family: 4,
  address: ADDRESS,
  length: 32,
  scope: 'host',
  temporary: false,
  usable: true,
};
const PORT = { port: 80, protocol: 'tcp', service: 'web', network: 'shop', hasBackend: true };

function winnerOf(address: string, hosts: readonly string[]): string[] {
  const offer = { served: 1, isHeld: false };
  return hosts.filter((node) => {
    const others = new Map(hosts.flatMap((host) => (host === node ? [] : [[host, offer] as const])));
    return electRole({ address, announce: 'arp', node, own: offer, others }) === 'take';
  });
}

const [BETTER = ''] = winnerOf(ADDRESS, ['a', 'b']);
const WORSE = BETTER === 'a' ? 'b' : 'a';

/** One host with a clock in steps of 100 ms. The kernel is a variable. */
class Host {
  now = 0;
  lifetime: number | 'forever' | undefined;
  canSend = true;
  readonly sentAt: number[] = [];
  readonly holding: Holding;
  readonly #announcer: Announcer;

  constructor(node: string) {
    this.#announcer = new NeighbourAnnouncer({ now: () => this.now }, () => {
      if (!this.canSend) throw new Error('no buffer');
      this.sentAt.push(this.now);
    });
    const devices = {
      put: (_address: string, _ifindex: number, seconds?: number): void =>
        void (this.lifetime = seconds ?? 'forever'),
      remove: (): void => (this.lifetime = undefined),
      edge: () => LINK,
    };
    this.holding = new Holding(
      { address: ADDRESS, announce: 'arp', node, devices, announcer: this.#announcer, log: silentLog },
      false,
    );
  }

  run(ms: number, others: Record<string, Partial<Offer>> = {}, change: Partial<Situation> = {}): void {
    const offers = Object.entries(others).map(([host, offer]): [string, Offer] => [
      host,
      { ports: [], served: 1, isHeld: false, ...offer },
    ]);
    for (const end = this.now + ms; this.now < end; this.now += 100) {
      const present = this.lifetime === undefined ? [] : [PRESENT];
      const hosts = Object.keys(others);
      this.holding.step({
        now: this.now,
        ports: [PORT],
        uplink: LINK,
        present,
        others: new Map(offers),
        hosts,
        isInformed: true,
        ...change,
      });
      this.#announcer.run();
    }
  }
}

test('exactly one host takes an address, and the loss of another host does not move it', () => {
  const hosts = ['a', 'b', 'c', 'd'];
  const winners = Array.from({ length: 40 }, (_, at) => {
    const [winner = '', ...more] = winnerOf(`192.0.2.${at}`, hosts);
    assert.deepEqual(more, []);
    const lost = hosts.find((host) => host !== winner);
    assert.deepEqual(
      winnerOf(
        `192.0.2.${at}`,
        hosts.filter((host) => host !== lost),
      ),
      [winner],
    );
    return winner;
  });
  assert.equal(new Set(winners).size, hosts.length);
});

test('a single holder has the address forever, and announces it after 0, 1, 2, 5 and 10 s and each minute', () => {
  const host = new Host('a');
  host.run(131_000);
  assert.equal(host.lifetime, 'forever');
  assert.deepEqual(host.sentAt, [0, 1_000, 2_000, 5_000, 10_000, 70_000, 130_000]);
});

test('a host gives the address up 5 s after a better one holds it, and announces nothing meanwhile', () => {
  const host = new Host(WORSE);
  host.run(1_000);
  host.run(20_000, { [BETTER]: {} });
  const sent = host.sentAt.length;
  host.run(5_000, { [BETTER]: { isHeld: true } });
  assert.equal(host.lifetime, 30);
  host.run(100, { [BETTER]: { isHeld: true } });
  assert.deepEqual([host.lifetime, host.sentAt.length], [undefined, sent]);
});

test('the holder announces again when another host has given the address up', () => {
  const host = new Host(BETTER);
  host.run(20_000, { [WORSE]: { isHeld: true } });
  host.run(100, { [WORSE]: {} });
  assert.equal(host.sentAt.at(-1), 20_000);
});

test('a host takes no address before it has asked the others, or without a backend', () => {
  const host = new Host(BETTER);
  host.run(5_000, { [WORSE]: {} }, { isInformed: false });
  assert.equal(host.lifetime, undefined);
  host.run(5_000, {}, { ports: [{ ...PORT, hasBackend: false }], isInformed: false, hosts: [WORSE] });
  host.run(5_000, {}, { ports: [{ ...PORT, hasBackend: false }] });
  assert.equal(host.holding.takeovers, 0);
});

test('a holder without backends keeps the address for a new one, unless another host has one', () => {
  const host = new Host(BETTER);
  host.run(1_000);
  host.run(4_000, { [WORSE]: { served: 0 } }, { ports: [] });
  assert.equal(host.lifetime, 'forever');
  host.run(100, { [WORSE]: {} }, { ports: [] });
  assert.equal(host.lifetime, undefined);
});

test('a host that fails to announce leaves the address to another one for a minute, and keeps the reason', () => {
  const host = new Host(BETTER);
  host.canSend = false;
  host.run(4_000, { [WORSE]: {} });
  assert.deepEqual(
    [host.lifetime, host.holding.offer.served, host.holding.problem],
    [undefined, 0, 'eth0: no buffer'],
  );
  host.canSend = true;
  host.run(61_000, { [WORSE]: { isHeld: true } });
  assert.deepEqual([host.lifetime, host.holding.problem], [30, undefined]);
});
