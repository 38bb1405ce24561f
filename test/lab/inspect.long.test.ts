/** The labels `weir.inspect`, `weir.no-inspect` and `weir.deny-response` on the wire, and in traces. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import type { api } from '../../base/core/index.ts';
import { openServer } from '../../base/kernel/index.ts';
import { setPolicy } from './api.ts';
import { IMAGE, remove } from './containers.ts';
import type { LabHost } from './host.ts';
import { curl, httpsLab, NETWORK, OTHER, setSecret, SITE, SITE6, startClient } from './https-lab.ts';
import { HttpsServer } from './https-sites.ts';
import { dial, inside, type Place } from './sockets.ts';

const SANDBOX = ['weir.inspect=all', 'weir.deny-response=icmp'];
const [INTERCEPTED, UNTOUCHED, REFUSED] = ['200 weir', '200 real', 'exit 7'];

const https = httpsLab('inspect');

/** Requests each URL, and compares the result with the expected one and with the trace. */
async function check(host: LabHost, container: string, cases: Record<string, string>): Promise<void> {
  for (const [site, expected] of Object.entries(cases)) {
    const [name = '', port = '443'] = site.split(':');
    const flags = ['-d', name, '--dport', `${port}/tcp`, '--method', 'GET', '--path', '/a', '-o', 'json'];
    const text = await host.weir('policy', 'trace', '-s', `container-name:${container}`, ...flags);
    const { verdict, reason } = JSON.parse(text) as api.TraceResult;
    for (const family of name === 'other.example' ? ['-4'] : ['-4', '-6'])
      assert.equal(await curl(host, container, family, `https://${site}/a`), expected, `${family} ${site}`);
    assert.equal(verdict, expected.startsWith('200') ? 'allowed' : 'denied', `${site}: ${reason}`);
    assert.equal(reason.includes('opens TLS'), expected.endsWith('weir'), `${site}: ${reason}`);
  }
}

https.test('every allowed name is intercepted, except those of weir.no-inspect', async (host) => {
  const { place, certificate } = https.outside;
  const servers = [8443, 5432].map((port) => new HttpsServer(place, port, certificate));
  const egress = `api.example, *.wild.example:443, api.github.com:443 GET /b, api.openai.com:443,
    other.example:8443, other.example:5432`;
  const exempt = 'weir.no-inspect=pinned.wild.example, *.openai.com';
  await startClient(host, 'box', ...SANDBOX, `weir.egress=${egress}`, exempt);
  const cases = {
    'api.example': INTERCEPTED,
    'a.wild.example': INTERCEPTED,
    'pinned.wild.example': UNTOUCHED,
    'api.openai.com': UNTOUCHED,
    'api.github.com': '403 weir',
    'api.example:5432': REFUSED,
    'other.example:8443': INTERCEPTED,
    'other.example:5432': UNTOUCHED,
  };
  await check(host, 'box', cases);
  https.outside.server.take();
  assert.equal(await curl(host, 'box', '-H', 'Host: a.wild.example', 'https://api.example/'), '421 weir');
  assert.match(await curl(host, 'box', 'http://api.example:443/'), /^exit/);
  assert.match(await curl(host, 'box', '-k', `https://${SITE}/`), /^exit/);
  assert.equal(https.outside.server.take(), undefined);
  assert.match(await host.weir('observe', '--last', '500'), /GET https:\/\/a\.wild\.example\/a/);
  await https.restart('--labels', 'app');
  await check(host, 'box', cases);
  await https.restart();
  await remove(host, 'box');
  for (const server of servers) server[Symbol.dispose]();
});

https.test(
  'names are intercepted beside the world, and in imported rules, but only with the label',
  async (host) => {
    const egress = 'weir.egress=world:443, *.wild.example:443';
    await startClient(host, 'wide', ...SANDBOX, egress, 'weir.no-inspect=pinned.wild.example');
    await startClient(host, 'plain', egress);
    await check(host, 'wide', {
      'a.wild.example': INTERCEPTED,
      'pinned.wild.example': UNTOUCHED,
      'api.example': UNTOUCHED,
    });
    await check(host, 'plain', { 'a.wild.example': UNTOUCHED });
    const dns = { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchPattern: '*' }] } }] };
    const items = [{ toFQDNs: [{ matchName: 'api.example' }] }, dns];
    await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'job' } }, egress: items }]);
    await startClient(host, 'job', ...SANDBOX, 'app=job');
    await check(host, 'job', { 'api.example': INTERCEPTED, 'api.example:5432': REFUSED });
    await setPolicy(host, []);
    await remove(host, 'wide', 'plain', 'job');
  },
);

https.test('an image can neither cancel weir.inspect nor exempt a name', async (host) => {
  const labels = [...SANDBOX, 'weir.no-inspect=api.example'].flatMap((label) => ['--label', label]);
  await host.docker('create', '--name', 'source', ...labels, IMAGE, 'true');
  await host.docker('commit', 'source', 'labelled');
  const flags = ['--network', NETWORK, '-l', 'weir.inspect=all', '-l', 'weir.egress=api.example:443'];
  await host.docker('run', '-d', '--name', 'box', ...flags, 'labelled', 'sleep', '1d');
  assert.equal(await curl(host, 'box', '-k', 'https://api.example/'), INTERCEPTED);
  await remove(host, 'source', 'box');
});

https.test('a container does not start if its inspection is impossible', async (host) => {
  const refusal = async (...labels: string[]): Promise<string> => {
    const flags = [...SANDBOX, ...labels].flatMap((label) => ['--label', label]);
    return (await host.attemptDocker('run', '--rm', '--network', NETWORK, ...flags, IMAGE, 'true')).stderr;
  };
  await setSecret(host, 'key', 'a-long-value', '--for', 'api.example', '--header', 'X-Key: {}');
  const exempt = 'weir.no-inspect=api.example';
  assert.match(await refusal(exempt, 'weir.secrets=key'), /exempts api\.example, but the secret key needs/);
  assert.match(await refusal(exempt, 'weir.egress=*.example:443 GET'), /but its HTTP rules need/);
  assert.match(await refusal('weir.noinspect=a.example'), /is unknown.*weir\.no-inspect=NAME/);
});

https.test('status warns if a secret is later set for an exempt name', async (host) => {
  await setSecret(host, 'late', 'a-long-value', '--for', 'api.example', '--header', 'X-Key: {}');
  const labels = ['weir.secrets=late', 'weir.no-inspect=other.example', 'weir.egress=*.example:443'];
  await startClient(host, 'box', ...SANDBOX, ...labels);
  await setSecret(host, 'late', 'a-long-value', '--for', 'other.example');
  assert.match(
    await host.weir('status'),
    /box: cannot start again: .*exempts other\.example, but the secret late/,
  );
  await remove(host, 'box');
});

/** Resolves to the error that a connected UDP socket gets for its first datagram. */
async function udpError(place: Place, address: string): Promise<unknown> {
  const [type, any] = address.includes(':') ? (['udp6', '::'] as const) : (['udp4', '0.0.0.0'] as const);
  const socket = createSocket(type).bind({ fd: inside(place, () => openServer(any, 0, 'UDP')) });
  socket.connect(123, address, () => socket.send('a'));
  const [error] = await once(socket, 'error', { signal: AbortSignal.timeout(20_000) }).finally(() =>
    socket.close(),
  );
  return error.code;
}

https.test('each of many denials in a row fails with its first packet', async (host) => {
  const box = await startClient(host, 'box', ...SANDBOX, 'weir.egress=api.example:443');
  const errors = new Set<unknown>();
  assert.equal(await curl(host, 'box', 'https://api.example/'), INTERCEPTED);
  for (let round = 0; round < 500; round++)
    for (const address of [SITE, OTHER, SITE6]) {
      const [error] = await once(dial(box, address, 22), 'error', { signal: AbortSignal.timeout(20_000) });
      errors.add(error.code).add(await udpError(box, address));
    }
  assert.deepEqual([...errors], ['ECONNREFUSED', 'EHOSTUNREACH', 'EACCES']);
  assert.match(
    await host.docker('exec', 'box', 'cat', '/proc/net/snmp'),
    /^Tcp:( -?\d+){11} 0 /m,
    'retransmissions',
  );
  await remove(host, 'box');
});

https.test('a name of weir allow is intercepted, and an exempt one gets no HTTP rules', async (host) => {
  await startClient(host, 'box', ...SANDBOX, 'weir.egress=none', 'weir.no-inspect=api.openai.com');
  for (const item of ['api.example', 'api.openai.com:443']) await host.weir('allow', 'box', item);
  await check(host, 'box', {
    'api.example': INTERCEPTED,
    'api.openai.com': UNTOUCHED,
    'api.example:22': REFUSED,
  });
  await assert.rejects(host.weir('allow', 'box', 'api.openai.com:443 GET'), /exempts api\.openai\.com/);
  await remove(host, 'box');
});

https.test('without a proxy that intercepts, a container with weir.inspect does not start', async (host) => {
  const run = (): Promise<string> =>
    host.docker('run', '--rm', '--network', NETWORK, '--label', 'weir.inspect=all', IMAGE, 'true');
  await https.restart('--proxy-engine', 'envoy');
  await assert.rejects(run(), /label weir\.inspect: .*envoy does not support TLS interception/);
  await host.run(['sh', '-c', 'mount --bind /dev/null "$(realpath "$(command -v haproxy)")"']);
  await https.restart();
  await assert.rejects(run(), /label weir\.inspect: .*need a proxy/);
});
