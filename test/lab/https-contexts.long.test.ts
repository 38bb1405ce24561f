/** Tests terminatingTLS, originatingTLS and headerMatches with secrets, as Cilium's policy files have them. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { afterEach } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { callApi, setPolicy } from './api.ts';
import { addressOf, remove } from './containers.ts';
import type { LabHost } from './host.ts';
import { curl, httpsLab, NETWORK, setSecret, startClient } from './https-lab.ts';
import { HttpsServer, makeCertificate } from './https-sites.ts';
import { until } from './run.ts';
import { Mirror } from './sockets.ts';

const DNS = {
  toPorts: [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchPattern: '*' }] } }],
};
const PUBLIC = { http: [{ path: '/public/.*' }] };
const ENDS = { terminatingTLS: { secret: { namespace: 'kube-system', name: 'site' } } };
const OPENS = { originatingTLS: { secret: { name: 'origin' } } };

const https = httpsLab('https-contexts');
afterEach(async () => {
  await remove(https.host);
  await setPolicy(https.host, []);
  https.outside.server.take();
});

const toPorts = (port: number, fields: object): object[] => [{ ports: [{ port: String(port) }], ...fields }];
const ruleOf = (app: string, fields: object): object => ({
  endpointSelector: { matchLabels: { app } },
  ...fields,
});
const toNames = (matchPattern: string, port: number, fields: object): object => ({
  toFQDNs: [{ matchPattern }],
  toPorts: toPorts(port, fields),
});
const warningOf = async (host: LabHost): Promise<string> =>
  (await callApi<api.Status>(host, '/v1/status')).components['requests']!.message;

async function setContexts(host: LabHost): Promise<void> {
  const { authority, certificate, folder } = https.outside;
  const client = await makeCertificate(folder, ['proxy.example'], authority);
  await setSecret(host, 'site', '', '--cert', certificate.cert, '--key', certificate.key);
  await setSecret(host, 'origin', '', '--ca', authority.cert, '--cert', client.cert, '--key', client.key);
}

https.test(
  'egress rules end and open TLS with their secrets, and allow nothing without them',
  async (host) => {
    const { place, certificate, authority } = https.outside;
    using server = new HttpsServer(place, 8443, certificate, {
      requestCert: true,
      ca: readFileSync(authority.cert),
    });
    const ask = (url: string): Promise<string> => curl(host, 'app', '-4', url);
    await startClient(host, 'app', 'app=client');
    const egress = [DNS, toNames('api.example', 8443, { ...ENDS, ...OPENS, rules: PUBLIC })];
    await setPolicy(host, [ruleOf('client', { egress })]);
    assert.equal(await ask('https://api.example:8443/public/a'), 'exit 35');
    assert.match(await warningOf(host), /secret (site|origin) of \w+TLS does not exist/);
    await setContexts(host);
    assert.equal(await ask('https://api.example:8443/public/a'), '200 real');
    assert.equal(await ask('https://api.example:8443/b'), '403 real');
    assert.equal(server.take()?.client, 'proxy.example');
    assert.equal(await warningOf(host), 'rules for tls');

    await setPolicy(host, [
      ruleOf('client', { egress: [DNS, toNames('api.example', 8443, { ...OPENS, rules: PUBLIC })] }),
    ]);
    assert.equal(await ask('http://api.example:8443/public/a'), '200');
    assert.equal(server.take()?.client, 'proxy.example');
    await host.weir('secret', 'delete', 'origin');
    assert.deepEqual([await ask('http://api.example:8443/public/a'), server.seen], ['403', []]);
  },
);

https.test(
  'rules of client and server on one host both apply, whichever side ends or opens TLS',
  async (host) => {
    await setContexts(host);
    await startClient(host, 'app', 'app=client');
    const place = await startClient(host, 'web', 'app=server');
    using plain = new Mirror(place, 8080);
    using secure = new HttpsServer(place, 8443, https.outside.certificate);
    const address = await addressOf(host, 'web', NETWORK);
    const GET = { rules: { http: [{ method: 'GET' }] } };
    const cases: [scheme: string, port: number, client: object | undefined, server: object][] = [
      ['https', 8080, undefined, { ...ENDS, rules: { http: [{ method: 'GET', path: '/public/.*' }] } }],
      ['https', 8080, { ...ENDS, ...GET }, { rules: PUBLIC }],
      ['https', 8080, { ...ENDS, ...OPENS, ...GET }, { ...ENDS, rules: PUBLIC }],
      ['http', 8080, { ...OPENS, ...GET }, { ...ENDS, rules: PUBLIC }],
      [
        'https',
        8443,
        { serverNames: ['api.example'] },
        { ...ENDS, ...OPENS, rules: { http: [{ method: 'GET', path: '/public/.*' }] } },
      ],
      ['http', 8443, GET, { ...OPENS, rules: PUBLIC }],
    ];
    for (const [scheme, port, client, server] of cases) {
      await setPolicy(host, [
        ...(client ? [ruleOf('client', { egress: [{ toPorts: toPorts(port, client) }] })] : []),
        ruleOf('server', { ingress: [{ toPorts: toPorts(port, server) }] }),
      ]);
      const ask = async (url: string, ...flags: string[]): Promise<string> =>
        (
          await curl(host, 'app', '--http1.1', '--resolve', `api.example:${port}:${address}`, url, ...flags)
        ).slice(0, 3);
      const [site, other] = [scheme, scheme === 'http' ? 'https' : 'http'].map(
        (each) => `${each}://api.example:${port}`,
      );
      const answers = [
        await ask(`${site}/public/a`),
        await ask(`${site}/b`),
        await ask(`${site}/public/a`, '-d', 'x'),
      ];
      await ask(`${other}/public/a`);
      const seen = plain.seen.splice(0).length + secure.seen.splice(0).length;
      assert.deepEqual([answers, seen], [['200', '403', '403'], 1], JSON.stringify([scheme, client, server]));
    }
  },
);

https.test(
  'headerMatches compare with secrets and insert them, a bound one only for its names',
  async (host) => {
    const { server, place } = https.outside;
    using plain = new Mirror(place, 80);
    await setSecret(host, 'bound', 'bound-value', '--for', 'a.wild.example');
    await setSecret(host, 'token', 'token-value');
    await startClient(host, 'app', 'app=client');
    const http = [
      {
        path: '/replace',
        headerMatches: [{ name: 'X-Key', secret: { name: 'bound' }, mismatch: 'REPLACE' }],
      },
      { path: '/equal', headerMatches: [{ name: 'X-Key', secret: { name: 'token' } }] },
      { path: '/log', headerMatches: [{ name: 'X-Key', secret: { name: 'token' }, mismatch: 'LOG' }] },
    ];
    const egress = [DNS, ...[443, 80].map((port) => toNames('*.wild.example', port, { rules: { http } }))];
    await setPolicy(host, [ruleOf('client', { egress })]);
    const ask = (url: string, key = 'own'): Promise<string> =>
      curl(host, 'app', '-4', '-H', `X-Key: ${key}`, url);
    assert.equal(await ask('https://a.wild.example/replace'), '200 weir');
    assert.equal(server.take()?.headers['x-key'], 'bound-value');
    assert.equal(await ask('https://b.wild.example/replace'), '403 weir');
    assert.equal(await ask('http://a.wild.example/replace'), '403');
    assert.equal(await ask('https://a.wild.example/equal'), '403 weir');
    assert.deepEqual([server.seen, plain.seen], [[], []]);
    assert.match(await warningOf(host), /secret bound is only for TLS to port 443 of a\.wild\.example/);
    assert.equal(await ask('http://a.wild.example/equal', 'token-value'), '200');
    assert.equal(await ask('https://b.wild.example/log'), '200 weir');
    await until('the flow has the mismatch', async () =>
      /b\.wild\.example\/log.*header x-key does not match/i.test(await host.weir('observe', '--type', 'l7')),
    );
    await host.weir('secret', 'delete', 'token');
    assert.equal(await ask('https://a.wild.example/equal', 'token-value'), '403 weir');
  },
);
