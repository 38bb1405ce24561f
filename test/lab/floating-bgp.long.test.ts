/** Tests examples/bgp/bird.conf with BIRD on three hosts, and on a router that balances over them by ECMP. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { peer } from '../support/peers.ts';
import { callApi } from './api.ts';
import { Crowd } from './crowd.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { FAMILIES, floatingOf, labelsOf, NEIGHBOUR, RouteLab } from './route-lab.ts';
import { run, until } from './run.ts';

const CONNECTIONS = 100;
const WEB = floatingOf(1);
const CLIENT = { 4: '198.51.100.2', 6: '2001:db8:c::2' } as const;
const HOSTS = [1, 2, 3];

const ROUTER = `
router id ${NEIGHBOUR[4]};
protocol device {}
protocol bfd { interface "*" { interval 300 ms; multiplier 3; }; }
protocol kernel { ipv4 { export all; }; merge paths on; }
protocol kernel { ipv6 { export all; }; merge paths on; }
template bgp hosts { local as 64512; bfd on; error wait time 1, 5; }
${HOSTS.map(
  (number) => `
protocol bgp from hosts { neighbor 192.168.80.${number} as 64513; ipv4 { import all; export none; }; }
protocol bgp from hosts { neighbor fd80::${number} as 64513; ipv6 { import all; export none; }; }`,
).join('')}`;

let site: RouteLab;
let world: Lan;
let client: LabNamespace;

async function startBird(machine: LabNamespace, config: string): Promise<void> {
  const root = peer('bird2');
  const file = join(machine.folder, 'bird.conf');
  writeFileSync(file, config);
  const libraries = `LD_LIBRARY_PATH=${root}/usr/lib/${await run(['gcc', '-print-multiarch'])}`;
  const bird = ['env', libraries, `${root}/usr/sbin/bird`, '-c', file];
  await machine.run([...bird, '-p']);
  machine.background([...bird, '-f', '-s', '/run/bird.ctl']);
}

async function startRouter(router: LabNamespace): Promise<void> {
  world = await Lan.start('bgp-world');
  await world.attach(router, 'eth1', '198.51.100.1/24', '2001:db8:c::1/64');
  client = await world.neighbour('bgp-client', `${CLIENT[4]}/24`, `${CLIENT[6]}/64`);
  for (const via of ['198.51.100.1', '2001:db8:c::1'])
    await client.run(['ip', 'route', 'add', 'default', 'via', via]);
  const byPorts = FAMILIES.map((family) => `net.ipv${family}.fib_multipath_hash_policy=1`);
  await router.run(['sysctl', 'net.ipv6.conf.all.forwarding=1', ...byPorts]);
  await startBird(router, ROUTER);
}

const bgp = lab(
  async () => (site = await RouteLab.start('bgp-a', 'bgp-b', 'bgp-c')).hosts[0]!,
  async () => {
    await site.prepare();
    await startRouter(site.neighbour);
    const example = readFileSync(join(CHECKOUT, 'examples/bgp/bird.conf'), 'utf8');
    for (const host of site.hosts) {
      await host.run(['ip', 'route', 'add', '198.51.100.0/24', 'via', NEIGHBOUR[4]]);
      await startBird(
        host.machine,
        example.replace('192.168.1.1', NEIGHBOUR[4]).replace('fd00:1::1', NEIGHBOUR[6]),
      );
    }
    for (const [at, index] of [1, 2, 2].entries()) await site.serve(index, `web${at}`, labelsOf('web', 1));
    await site.settled(1, 3);
  },
);
after(async () => {
  await world?.[Symbol.asyncDispose]();
  await site?.[Symbol.asyncDispose]();
});

async function bgpStatus(host: LabHost, expected: RegExp): Promise<void> {
  await eventually(async () => {
    const { state, message } = (await callApi<api.Status>(host, '/v1/status')).components['bgp'] ?? {};
    assert.match(`${state} ${message}`, expected);
  });
}

async function routerUses(hosts: number[]): Promise<void> {
  for (const family of FAMILIES)
    await until(`the router has the next hops ${hosts.join()} for IPv${family}`, async () => {
      const route = await site.neighbour.run(['ip', `-${family}`, 'route', 'show', WEB[family]]);
      const hops = [...route.matchAll(/via \S+(\d) /g)].map(([, number]) => Number(number));
      return hops.toSorted((a, b) => a - b).join() === hosts.join();
    });
}

bgp.test(
  '100 connections to three backends survive the loss and the return of a host without any',
  async (host) => {
    await routerUses(HOSTS);
    using four = Crowd.on(client, { address: WEB[4], count: CONNECTIONS });
    using six = Crowd.on(client, { address: WEB[6], count: CONNECTIONS });
    const ask = (): Promise<string[][]> => Promise.all([four.ask(), six.ask()]);
    const before = await ask();
    assert.deepEqual(
      before.map((answers) => new Set(answers)),
      FAMILIES.map((family) => new Set([0, 1, 2].map((at) => `web${at} ${CLIENT[family]}`))),
    );
    await bgpStatus(host, /^ok sessions of BIRD: 2 BGP, 2 BFD$/);
    await site.cluster.segment.disconnect(host.machine);
    await routerUses([2, 3]);
    await bgpStatus(host, /^failure BGP session router4 is not up/);
    assert.deepEqual(await ask(), before);
    await site.cluster.segment.reconnect(host.machine);
    await routerUses(HOSTS);
    assert.deepEqual(await ask(), before);
  },
);

bgp.test('status warns when BIRD has removed its socket, as it does when it stops', async (host) => {
  await host.run(['rm', '/run/bird.ctl']);
  await bgpStatus(host, /^warning BIRD does not answer/);
});

bgp.test('the router has no route once the service has no backend', async () => {
  for (const [at, index] of [1, 2, 2].entries()) await site.hosts[index]!.docker('rm', '-f', `web${at}`);
  await routerUses([]);
});
