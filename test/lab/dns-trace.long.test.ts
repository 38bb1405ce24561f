/** Compares traces to a DNS name with real requests, where the rules on the name and on its address disagree. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { remove, start } from './containers.ts';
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
  ['git.corp.example:81', 'web', 'git.corp.example:81', false],
  ['git.corp.example:80', 'web', 'git.corp.example:81', true],
  ['git.corp.example:80', 'web', 'git.corp.example:80', false],
  ['git.corp.example:80', 'web', 'git.corp.example', false],
  ['git.corp.example:81', 'web', 'git.corp.example', false],
  ['git.corp.example:81', 'web', '.corp.example', false],
  ['git.corp.example:81', 'web', '*:81', true],
  ['git.corp.example:81', 'web', 'other.corp.example', true],
  ['www.corp.example:80', 'web', 'git.corp.example', true],
  ['mail.corp.example:81', 'web', 'mail.corp.example:81', false],
  ['web.shop:81', 'web', 'web.shop:81', false],
  ['web.shop:80', 'web', 'web.shop:81', true],
];
const NAMES =
  '--network-alias git.corp.example --network-alias www.corp.example --hostname mail.corp.example';
const SERVER = `for (const port of [81, 80])
  require('node:http').createServer((_, response) => response.end('host')).listen(port, '${HOST}')`;

dnsLab('dns-trace').test('a trace to a name denies exactly the requests that fail', async (host) => {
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
