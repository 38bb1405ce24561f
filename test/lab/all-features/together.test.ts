/** Tests all features at once on two hosts, and who has access to their cluster. features.ts has a row for each feature. */
import assert from 'node:assert/strict';
import { containersOf, driversOf, serves, Stack } from '../adopt-lab.ts';
import { statusOf } from '../api.ts';
import { addressOf, CURL_RETRY } from '../containers.ts';
import { isDenied } from '../denials.ts';
import type { LabHost } from '../host.ts';
import { isLong } from '../lab-test.ts';
import { until } from '../run.ts';
import { HOSTS, type Site, WORLD } from './site.ts';
import { story, survives } from './story.ts';
import { expectPromises } from './verify.ts';

/** Exit codes of curl for a connection that the server has ended in or after the TLS handshake. */
const ENDED = new Set([35, 52, 55, 56]);

const step = story('all');

step('all features keep their promises after their first import', expectPromises);
step('all features keep their promises after a reboot of both hosts', survives('a reboot'));
step(
  'the agents take none of their own writes for foreign ones, and pin their maps again',
  async ({ hosts }) => {
    for (const host of hosts) {
      assert.doesNotMatch(host.agentLog(), /another program has changed the map/);
      await host.run(['rm', '-r', '/sys/fs/bpf/weir/maps', '/sys/fs/bpf/weir/sockets']);
      await until(
        'the pins are back',
        async () => (await statusOf(host)).components['datapath']?.state === 'ok',
      );
    }
  },
);
step(
  'all features keep their promises after a kill of agents and proxies',
  survives('a kill of agent and proxies'),
);
if (isLong)
  step('all features keep their promises after a restart of dockerd', survives('a restart of dockerd'));

const COMPOSE = `services:
  front:
    ${serves('front')}
  back:
    ${serves('back')}
    labels: ['weir.ingress=front:80']
`;

if (isLong)
  step(
    'weir adopt moves a stack beside all features, puts its labels into force, and moves it back',
    async (site) => {
      const [host] = site.hosts;
      const stack = new Stack(host, 'moved', { 'compose.yaml': COMPOSE });
      await stack.compose('up', '-d');
      const { front, back } = await containersOf(host);
      const page = (): Promise<string> => host.runIn(front!.id, 'curl', '-s', ...CURL_RETRY, 'back');
      await stack.weir('adopt', '--yes');
      assert.equal(await page(), 'back');
      assert.ok(await isDenied(host, front!.id, await addressOf(host, back!.id, 'moved_default'), 81));
      await expectPromises(site);
      await stack.weir('adopt', '--undo', '--yes');
      assert.deepEqual([(await driversOf(host))['moved_default'], await page()], ['bridge', 'back']);
      await stack.compose('down');
    },
  );

/** Sends JSON from the machine outside to the first host. Returns the answer, "refused", or the error of curl. */
async function post({ world }: Site, target: string, body: object, flags: string[] = []): Promise<string> {
  const curl = [
    'curl',
    '-sSk',
    '--http1.1',
    '--noproxy',
    '*',
    '-m',
    '30',
    '-H',
    'content-type: application/json',
  ];
  const url = `https://${HOSTS[0]}:${target}`;
  const { code, stdout, stderr } = await world.attempt([...curl, ...flags, '-d', JSON.stringify(body), url]);
  return ENDED.has(code) ? 'refused' : stdout + stderr;
}

/** Copies the certificate and the key of a host. Returns the flags with which curl uses them. */
async function copyCertificate({ world }: Site, host: LabHost): Promise<string[]> {
  const prefix = `${world.folder}/${host.machine.name}`;
  for (const end of ['crt', 'key'])
    await host.run(['cp', `/var/lib/weir/cluster/client.${end}`, `${prefix}.${end}`]);
  return ['--cert', `${prefix}.crt`, '--key', `${prefix}.key`];
}

function readEtcd(site: Site, flags?: string[]): Promise<string> {
  return post(site, '2479/v3/kv/range', { key: 'AA==' }, flags);
}

step(
  'a machine reads etcd only with a certificate of the cluster, and joins only with a token',
  async (site) => {
    assert.match(await readEtcd(site, await copyCertificate(site, site.hosts[1])), /"revision"/);
    assert.equal(await readEtcd(site), 'refused');
    assert.equal(await readEtcd(site, await copyCertificate(site, site.peer)), 'refused');
    const forged = { secret: 'x', name: 'x', address: WORLD, request: 'x' };
    assert.match(await post(site, '2481/join', forged), /token is not valid/);
  },
);

step('etcd refuses the certificate of a host after its eviction', async (site) => {
  const [staying, evicted] = [
    await copyCertificate(site, site.hosts[0]),
    await copyCertificate(site, site.hosts[1]),
  ];
  await site.hosts[0].weir('cluster', 'evict', 'node2');
  await until('etcd refuses the certificate', async () => (await readEtcd(site, evicted)) === 'refused');
  assert.match(await readEtcd(site, staying), /"revision"/);
});
