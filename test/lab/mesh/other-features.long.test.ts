/** Rules on requests, authentication and the host firewall, between two clusters that are not encrypted inside. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { LabHost } from '../host.ts';
import { Guest } from '../mesh-guest.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

const lab = await MeshLab.start(
  [
    { name: 'eu', hosts: 2 },
    { name: 'us', isBehindNat: true },
  ],
  { isWithoutDocker: true },
);
const [eu, us] = [lab.site('eu'), lab.site('us')];
const FORBIDDEN = /denied/i;
let client: Guest;

async function importRule(host: LabHost, rule: object): Promise<void> {
  const file = join(host.machine.folder, 'policy.json');
  writeFileSync(file, JSON.stringify([rule]));
  const { revision } = await host.weirJson<{ revision: number }>('policy', 'import', file);
  await host.weir('policy', 'wait', String(revision));
}

async function expectOnlyPublic(from: Guest, to: Guest): Promise<void> {
  for (const address of [to.ipv4, to.ipv6]) {
    await until(
      `${from.name} gets /public from ${address}`,
      async () => (await from.get(address, '/public')) === to.name,
    );
    assert.match(await from.get(address, '/private'), FORBIDDEN);
    assert.ok(await from.downloads(address));
  }
}

before(async () => {
  const ssh = { toPorts: [{ ports: [{ port: '22' }] }] };
  for (const { host } of lab.sites) await importRule(host, { nodeSelector: {}, ingress: [ssh] });
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.createNetwork('shop', '--ipv6');
  client = await Guest.start(us.host, 'client');
});
after(() => lab[Symbol.asyncDispose]());

test('the host firewall is closed for other ports, and lets the clusters connect', async () => {
  await client.untilReaches(await Guest.start(eu.hosts[1]!, 'open'));
  eu.host.machine.background(['busybox', 'httpd', '-f', '-p', '8000', '-h', '/run/netns']);
  const asks = async (host: LabHost): Promise<boolean> =>
    (
      await host.attempt([
        'curl',
        '-s',
        '--noproxy',
        '*',
        '--connect-timeout',
        '1.5',
        `${eu.addressOf()}:8000`,
      ])
    ).code === 0;
  await until('the server listens', () => asks(eu.host));
  assert.equal(await asks(us.host), false);
});

test('a server has rules on the requests of another cluster', async () => {
  const server = await Guest.start(
    eu.hosts[1]!,
    'server',
    'weir.ingress=weir:cluster=us+app=client:80 GET /(public|large)',
  );
  await expectOnlyPublic(client, server);
  assert.equal(await (await Guest.start(us.host, 'stranger')).get(server.ipv4, '/public'), '');
  assert.match(await server.host.weir('observe', '--type', 'l7'), /client@us.*DROPPED.*\/private/);
});

test('a client has rules on its requests to another cluster, also to a server with rules and to a service', async () => {
  const rules = (paths: string): string => `weir:cluster=*:80 GET /(${paths})`;
  const picky = await Guest.start(us.host, 'picky', `weir.egress=${rules('public|large')}`);
  const plain = await Guest.start(eu.host, 'plain', 'weir.service=store:80');
  await expectOnlyPublic(picky, plain);
  await expectOnlyPublic(picky, await Guest.start(eu.host, 'strict', `weir.ingress=${rules('.*')}`));
  assert.equal(await picky.get('store.weir', '/public'), 'plain');
  assert.match(await picky.get('store.weir', '/private'), FORBIDDEN);
});

test('a container of another cluster is authenticated, unlike one of an unencrypted host of this one', async () => {
  const everyone = { matchExpressions: [{ key: 'weir:cluster', operator: 'Exists' }] };
  const authentication = { mode: 'required' };
  await importRule(eu.host, {
    endpointSelector: { matchLabels: { app: 'vault' } },
    ingress: [{ fromEndpoints: [everyone], authentication }],
    egress: [{ toEndpoints: [everyone], authentication }],
  });
  const vault = await Guest.start(eu.host, 'vault');
  await client.untilReaches(vault);
  await vault.untilReaches(client);
  const neighbour = await Guest.start(eu.hosts[1]!, 'neighbour');
  await until('the neighbour is dropped', async () => {
    assert.equal(await neighbour.get(vault.ipv4), '');
    return /Authentication required/.test(await eu.host.weir('observe', '--verdict', 'DROPPED'));
  });
});
