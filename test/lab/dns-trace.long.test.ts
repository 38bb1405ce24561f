/** Compares traces to a DNS name with real requests, where the rules on the name and on its address disagree. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { allAdmitted, startBridged, turnBridges } from './bridge-lab.ts';
import { reaches, remove, runArguments, start } from './containers.ts';
import { isDropped } from './denials.ts';
import { CONTAINER, dnsLab, HOST, NETWORK, SERVERS } from './dns-lab.ts';
import { until } from './run.ts';

/** The range of n1.test. Each case has an entry with the name, so that the container can look it up. */
const RANGE = '198.18.0.0/16';
const [TO_HOST, TO_CONTAINER] = ['host, host.example:22', 'web, container.example:22'];
const CASES: [target: string, allowed: string, denied: string | undefined, passes: boolean][] = [
  ['n1.test:80', `${RANGE}:80, n1.test:22`, undefined, true],
  ['n1.test:80', '198.19.0.0/16:80, n1.test:22', undefined, false],
  ['n1.test:80', 'n1.test:80/tcp', RANGE, false],
  ['n1.test:80', 'n1.test:80', 'n1.test:80', false],
  ['n1.test:80', `${RANGE}:80, n1.test:22`, 'n1.test:80', false],
  ['n1.test:80', `${RANGE}:80, n1.test:22`, 'n1.test', false],
  ['n1.test:80', 'n1.test:80', 'n1.test:80 DELETE', true],
  ['n1.test:80', 'n1.test:80', 'n1.test:81', true],
  ['host.example:80', 'host.example:80', undefined, false],
  ['host.example:80', TO_HOST, undefined, true],
  ['host.example:80', TO_HOST, 'other.example', true],
  ['host.example:80', TO_HOST, 'host.example', false],
  ['host.example:80', TO_HOST, 'host.example:80', false],
  ['host.example:81', TO_HOST, 'host.example', false],
  ['host.example:81', TO_HOST, 'host.example:81', false],
  ['host.example:80', TO_HOST, 'host.example:81', false],
  ['host.example:81', TO_HOST, 'host.example:443', true],
  ['host.example:81', TO_HOST, '*:81', true],
  ['container.example:80', TO_CONTAINER, undefined, true],
  ['container.example:80', TO_CONTAINER, 'container.example', false],
  ['container.example:80', TO_CONTAINER, 'container.example:80', false],
  ['container.example:81', TO_CONTAINER, 'container.example:81', false],
  ['git.corp.example:81', 'web', undefined, true],
  ['git.corp.example:81', 'host', undefined, false],
  ['git.corp.example:81', 'web', 'web:81', false],
  ['git.corp.example:81', 'web', '*.corp.example:81, web:81', false],
  ['git.corp.example:80', 'web', '*.corp.example:81, web:81', false],
  ['git.corp.example:80', 'web', 'git.corp.example:80', false],
  ['git.corp.example:80', 'web', 'git.corp.example, web:82', false],
  ['git.corp.example:81', 'web', 'git.corp.example, web:82', false],
  ['git.corp.example:81', 'web', '.corp.example, web:82', false],
  ['git.corp.example:81', 'web', '*:81', true],
  ['git.corp.example:81', 'web', 'other.corp.example', true],
  ['www.corp.example:80', 'web', 'git.corp.example, web:82', true],
  ['mail.corp.example:81', 'web', 'mail.corp.example, web:82', false],
  ['web.shop:81', 'web', 'web.shop, web:82', false],
  ['web.shop:80', 'web', 'web:81', true],
];
const NAMES =
  '--network-alias git.corp.example --network-alias www.corp.example --hostname mail.corp.example';
const SERVER = `for (const port of [81, 80])
  require('node:http').createServer((_, response) => response.end('host')).listen(port, '${HOST}')`;

const { test } = dnsLab('dns-trace');

test('a trace to a name denies exactly the requests that fail', async (host) => {
  host.machine.background([process.execPath, '-e', SERVER]);
  await start(host, 'web', { network: NETWORK, flags: ['--ip', CONTAINER, ...NAMES.split(' ')] });
  const curl = async (from: string, target: string): Promise<boolean> =>
    (await host.attemptDocker('exec', from, 'curl', '-4fs', '--connect-timeout', '3', target)).code === 0;
  await until('the server of the host answers', () => curl('free', HOST));
  const wrong: string[] = [];
  for (const [target, allowed, denied, passes] of CASES) {
    const labels = [`weir.egress=${allowed}`, ...(denied ? [`weir.egress-deny=${denied}`] : [])];
    await start(host, 'client', { network: NETWORK, labels, flags: ['--dns', SERVERS.bind] });
    const hasPassed = await curl('client', target);
    const [name, port] = target.split(':');
    const query = ['-s', 'container-name:client', '-d', name!, '--dport', `${port}/tcp`, '-o', 'json'];
    const { verdict } = JSON.parse(await host.weir('policy', 'trace', ...query)) as api.TraceResult;
    if (hasPassed !== passes || (verdict !== 'denied') !== passes)
      wrong.push(`${target} with ${labels.join('; ')}: passed ${hasPassed}, ${verdict}`);
    await remove(host, 'client');
  }
  assert.deepEqual(wrong, []);
});

test('a denied request does not pass a published port with another inner number', async (host) => {
  await turnBridges(host, true);
  const labels = ['weir.egress-deny=host.example:8080 GET /.*'];
  await start(host, 'client', { network: NETWORK, labels, flags: ['--dns', SERVERS.bind] });
  for (const network of [NETWORK, 'bridge']) {
    await host.docker('run', '-d', ...runArguments('site', { network, flags: ['--publish', '8080:80'] }));
    await until('the port is open', () => reaches(host, 'free', HOST, 8080));
    await until('another name passes', () => reaches(host, 'client', HOST, 8080));
    const status = ['curl', '-so', '/dev/null', '-w', '%{http_code}', 'host.example:8080'];
    assert.equal(await host.runIn('client', ...status), '403', network);
    await remove(host, 'site');
  }
  await remove(host, 'client');
  await turnBridges(host, false);
});

test("denied aliases and links do not resolve on Docker's bridges, and fixed addresses are denied", async (host) => {
  await host.docker('network', 'create', 'plain');
  await turnBridges(host, true);
  const flags = ['--link', 'linked:c.lan', '--add-host', `d.lan:${SERVERS.bind}`];
  await startBridged(host, 'client', { network: 'plain', labels: ['weir.egress-deny=.lan:81'], flags });
  await startBridged(host, 'aliased', { network: 'plain', flags: ['--network-alias', 'a.lan'] });
  await startBridged(host, 'linked', { network: 'plain' });
  await allAdmitted(host);
  const trace = async (name: string, port: string): Promise<string> =>
    (await host.weirJson<api.TraceResult>('policy', 'trace', '-s', 'client', '-d', name, '--dport', port))
      .verdict;
  await until('the own name of a container answers', () => reaches(host, 'client', 'aliased', 81));
  for (const name of ['a.lan', 'c.lan']) {
    assert.equal((await host.attemptIn('client', 'curl', '-s', `http://${name}:81/`)).code, 6, name);
    assert.equal(await trace(name, '81/tcp'), 'denied', name);
  }
  assert.match((await host.attemptWeir('status')).stdout, /of client: .*\(add aliased:81, linked:81\)/);
  assert.ok(await isDropped(host, 'client', SERVERS.bind, 81));
  await until('another port answers', () => reaches(host, 'client', 'd.lan'));
  assert.deepEqual([await trace('d.lan', '81/tcp'), await trace('d.lan', '80/tcp')], ['denied', 'allowed']);
  await start(host, 'site', { network: NETWORK, flags: ['--publish', '2222:80'] });
  const toHost = { labels: ['weir.egress-deny=.lan:2222'], flags: ['--add-host', 'f.lan:host-gateway'] };
  await startBridged(host, 'local', { network: 'bridge', ...toHost });
  await until('the port is open', () => reaches(host, 'client', HOST, 2222));
  assert.ok(await isDropped(host, 'local', '172.17.0.1', 2222));
});
