/** Tests that connections to a floating address stay open when its packets arrive on another host. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { Crowd, type CrowdServer } from './crowd.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { FAMILIES, floatingOf, labelsOf, NEIGHBOUR, RouteLab } from './route-lab.ts';
import { until } from './run.ts';

const COUNT = 5;
/** From each host to each other one. */
const TOUR = [1, 2, 0, 2, 1, 0];
/** The numbers of the services' addresses. Each has one backend, on the host with that index. */
const [ON_DIRECT, ON_STACK] = [1, 2];

let site: RouteLab;
const servers = new Map<number, CrowdServer>();
const handover = lab(
  async () => (site = await RouteLab.start('move-a', 'move-b', 'move-c')).hosts[0]!,
  async () => {
    await site.prepare();
    for (const number of [ON_DIRECT, ON_STACK]) {
      const labels = [...labelsOf(`web${number}`, number), 'weir.egress=none', 'app=web'];
      servers.set(number, await site.serve(number, `web${number}`, labels));
      await site.settled(number, 1);
    }
  },
);
after(() => site?.[Symbol.asyncDispose]());

interface Group extends Disposable {
  /** Asserts that all connections get an answer, in which the server has the client's address. */
  expectAnswers(what: string): Promise<void>;
  crowds: Crowd[];
}

/** Opens connections in both families to both services, through the first host. */
async function open(protocol: 'tcp' | 'udp' = 'tcp'): Promise<Group> {
  await site.routeTo(0);
  const all = [...servers.keys()].flatMap((number) =>
    FAMILIES.map((family) => ({
      crowd: Crowd.on(site.neighbour, { address: floatingOf(number)[family], count: COUNT, protocol }),
      answers: Array<string>(COUNT).fill(`web${number} ${NEIGHBOUR[family]}`),
    })),
  );
  return {
    crowds: all.map(({ crowd }) => crowd),
    expectAnswers: async (what) =>
      assert.deepEqual(
        { [what]: await Promise.all(all.map(({ crowd }) => crowd.collect())) },
        { [what]: all.map(({ answers }) => answers) },
      ),
    [Symbol.dispose]: () => all.forEach(({ crowd }) => crowd[Symbol.dispose]()),
  };
}

async function exchange(group: Group, what: string): Promise<void> {
  for (const crowd of group.crowds) await crowd.send('/large');
  await group.expectAnswers(what);
}

/** The servers answer after `move`, while the clients are silent. */
async function answerAfter(group: Group, move: () => Promise<void>, what: string): Promise<void> {
  for (const crowd of group.crowds) await crowd.send('/held');
  for (const server of servers.values()) await server.holds(COUNT * FAMILIES.length);
  await move();
  for (const server of servers.values()) await server.release();
  await group.expectAnswers(what);
}

async function tour(protocol: 'tcp' | 'udp' = 'tcp'): Promise<void> {
  using group = await open(protocol);
  await exchange(group, 'at first');
  for (const [step, index] of TOUR.entries()) {
    await site.routeTo(index);
    await exchange(group, `the client sends first, move ${step}`);
  }
  if (protocol === 'udp') return;
  for (const [step, index] of TOUR.entries())
    await answerAfter(group, () => site.routeTo(index), `the server sends first, move ${step}`);
}

async function changePolicy(host: LabHost, ...command: string[]): Promise<void> {
  const [, revision = ''] = /revision:? (\d+)/i.exec(await host.weir('policy', ...command)) ?? [];
  await host.weir('policy', 'wait', revision);
}

async function importRule(host: LabHost, rule: object): Promise<void> {
  const file = join(host.machine.folder, 'rule.json');
  writeFileSync(file, JSON.stringify([{ endpointSelector: { matchLabels: { app: 'web' } }, ...rule }]));
  await changePolicy(host, 'import', file);
}

handover.test('TCP connections survive moves between relays and the host of their backend', () => tour());

handover.test('UDP clients keep their port when the address moves', () => tour('udp'));

handover.test(
  'a host that has only seen acknowledgements after a move keeps the connection for days',
  async (host) => {
    using group = await open();
    await site.routeTo(1);
    await exchange(group, 'at first');
    await answerAfter(group, () => site.routeTo(0), 'after the move');
    await until('netfilter has seen both directions', async () => {
      const entries = (await host.run(['sh', '-ec', 'conntrack -L -f ipv4; conntrack -L -f ipv6'])).split(
        '\n',
      );
      const open = entries.filter((line) => / ESTABLISHED .*dport=80 /.test(line));
      return open.length >= COUNT * group.crowds.length && open.every((line) => line.includes('[ASSURED]'));
    });
  },
);

handover.test('a server that sends first reaches its clients after their relay is lost', async (host) => {
  const { segment } = site.cluster;
  using group = await open();
  await exchange(group, 'at first');
  const lose = async (): Promise<void> => {
    await segment.disconnect(host.machine);
    await site.routeTo(1);
  };
  try {
    await answerAfter(group, lose, 'without the relay');
    await exchange(group, 'afterwards');
  } finally {
    await segment.reconnect(host.machine);
  }
  for (const number of servers.keys()) await site.settled(number, 1);
});

handover.test('a denied connection does not continue on another host', async (host) => {
  using group = await open();
  await exchange(group, 'at first');
  const clients = FAMILIES.map((family) => `${NEIGHBOUR[family]}/${family === 4 ? 32 : 128}`);
  await importRule(host, { ingressDeny: [{ fromCIDR: clients }] });
  for (const index of TOUR.slice(0, 3)) {
    await site.routeTo(index);
    const answers = await Promise.all(group.crowds.map((crowd) => crowd.ask('/', 1500)));
    assert.deepEqual(new Set(answers.flat()), new Set(['']));
  }
  await changePolicy(host, 'delete', '--all');
});

handover.test('connections through the proxy of L7 rules survive moves', async (host) => {
  const ports = [{ port: '80', protocol: 'TCP' }];
  const toPorts = [{ ports, rules: { http: [{ method: 'GET', path: '/(large|held)' }] } }];
  await importRule(host, { ingress: [{ fromEntities: ['world'], toPorts }] });
  for (const number of servers.keys())
    await until('the proxy refuses other paths', async () => {
      const curl = ['curl', '-sm2', '-o/dev/null', '-w%{http_code}', floatingOf(number)[4]];
      return (await site.neighbour.attempt(curl)).stdout === '403';
    });
  await tour();
  await changePolicy(host, 'delete', '--all');
});

handover.test('connections survive moves with native routing, and a restart of all agents', async () => {
  using group = await open();
  await exchange(group, 'at first');
  for (const [index, host] of site.hosts.entries()) {
    await host.killAgent();
    await site.routeTo(index);
    await exchange(group, 'without an agent');
    await site.startAgent(index, '--routing', 'native');
    await exchange(group, 'with a new agent');
  }
  await tour();
});

handover.test('connections survive moves with encryption', async (host) => {
  await host.weir('cluster', 'encryption', 'on');
  await tour();
});

handover.test('status warns if netfilter takes no connection over without a SYN', async (host) => {
  await host.run(['sysctl', 'net.netfilter.nf_conntrack_tcp_loose=0']);
  assert.match((await host.attemptWeir('status')).stdout, /stall .* set \S+nf_conntrack_tcp_loose=1/);
});

handover.test('cleanup makes netfilter check windows again', async (host) => {
  const read = (): Promise<string> => host.run(['sysctl', '-n', 'net.netfilter.nf_conntrack_tcp_be_liberal']);
  assert.equal(await read(), '1');
  await host.killAgent();
  await host.weir('cleanup');
  assert.equal(await read(), '0');
});
