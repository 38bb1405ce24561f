/** Subnets that the host or other Docker networks use too. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import { importLabImage, remove, start } from './containers.ts';
import { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';
import { create } from './network-tests.ts';

/** Inside the default cluster CIDR. */
const [HOST, OUTSIDE] = ['10.210.5.1', '10.210.5.9'];

let segment: Lan | undefined;
let outside: LabNamespace;
const overlap = lab(
  async () => {
    segment = await Lan.start('office');
    outside = await segment.neighbour('printer', `${OUTSIDE}/24`);
    return LabHost.start({ name: 'overlap', lan: { segment, address: `${HOST}/24`, gateway: OUTSIDE } });
  },
  async (host) => {
    await importLabImage(host);
    await host.agent();
  },
);
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

overlap.test('a LAN inside the cluster CIDR is reached, and reaches published ports', async (host) => {
  await create(host, 'app');
  await start(host, 'server', { network: 'app', flags: ['-p', '8080:80'] });
  await host.docker('exec', 'server', 'ping', '-c', '1', '-W', '2', OUTSIDE);
  const answer = await outside.attempt(['curl', '-s', '-m', '3', `http://${HOST}:8080`]);
  assert.equal(answer.stdout.trim(), 'server');
  await remove(host);
});

overlap.test('Docker gives no other network the subnet of a weir network', async (host) => {
  // the next one that Docker chooses for a bridge network
  await host.docker('network', 'create', 'probe');
  const subnetOf = async (name: string): Promise<string> =>
    (await host.docker('network', 'inspect', '-f', '{{(index .IPAM.Config 0).Subnet}}', name)).trim();
  const next = await subnetOf('probe');
  await host.docker('network', 'rm', 'probe');
  await create(host, 'weir-net', '--subnet', next);
  await host.docker('network', 'create', 'bridge-net');
  assert.notEqual(await subnetOf('bridge-net'), next);
  await host.docker('network', 'rm', 'weir-net', 'bridge-net');
});
