/** Tests that traces and the status say what a host refuses whose proxy cannot open TLS, or is missing. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { envoyProgram } from '../support/peers.ts';
import { callApi, setPolicy } from './api.ts';
import { curl, httpsLab, setSecret, SITE, startClient } from './https-lab.ts';

const https = httpsLab('https-engine');

async function traced(container: string, to: string, ...flags: string[]): Promise<string> {
  const ends = ['-s', `container-name:${container}`, '-d', to];
  const result = await https.host.weir('policy', 'trace', ...ends, ...flags, '-o', 'json');
  const { verdict, reason } = JSON.parse(result) as api.TraceResult;
  return `${verdict}: ${reason}`;
}

/** Compares the connection to a name with its traces, with and without a request. */
async function checkRefused(container: string, name: string, reason: RegExp): Promise<void> {
  assert.match(await curl(https.host, container, '-4', '-m', '2', `https://${name}/a`), /^exit/);
  for (const flags of [[], ['--method', 'GET', '--path', '/a']])
    assert.match(await traced(container, name, '--dport', '443/tcp', ...flags), reason);
}

https.test('without a proxy, a trace says that connections which need one are dropped', async (host) => {
  await setSecret(host, 'key', 'some-value', '--for', 'api.example,*.wild.example', '--header', 'X-Key: {}');
  await startClient(host, 'keyed', 'weir.secrets=key');
  await startClient(host, 'ruled', 'weir.egress=api.github.com:443 GET /a, other.example:443');
  const http = [
    { path: '/a' },
    { path: '/b', headerMatches: [{ name: 'X-Key', value: 'a', mismatch: 'ADD' }] },
  ];
  const egress = [{ toCIDR: [`${SITE}/32`], toPorts: [{ ports: [{ port: '80' }], rules: { http } }] }];
  await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'plain' } }, egress }]);
  await startClient(host, 'plain', 'app=plain');
  await https.restart('--proxy-engine', 'envoy', '--envoy-path', '/usr/bin/no-envoy');
  const reason = /^denied: .*the connection is dropped .*no-envoy is not a file/;
  await checkRefused('keyed', 'api.example', reason);
  await checkRefused('ruled', 'api.github.com', reason);
  assert.match(await traced('plain', SITE, '--dport', '80/tcp'), reason);
  assert.equal(await curl(host, 'keyed', 'https://other.example/'), '200 real');
  assert.match(await traced('keyed', 'other.example', '--dport', '443/tcp'), /^allowed/);
});

https.test('with Envoy, traces and the status have each name that it refuses', async (host) => {
  await https.restart('--proxy-engine', 'envoy', '--envoy-path', envoyProgram());
  const reason = /^denied: .*the proxy refuses [\w.]+: proxy-engine envoy does not support .* inside TLS$/;
  await checkRefused('keyed', 'api.example', reason);
  await checkRefused('keyed', 'a.wild.example', reason);
  await checkRefused('ruled', 'api.github.com', reason);
  assert.equal(await curl(host, 'ruled', 'https://other.example/'), '200 real');
  assert.match(await traced('ruled', 'other.example', '--dport', '443/tcp', '--path', '/'), /^allowed/);
  assert.match(await traced('plain', SITE, '--dport', '80/tcp', '--path', '/a'), /^allowed/);
  assert.match(
    await traced('plain', SITE, '--dport', '80/tcp', '--path', '/b'),
    /^denied.*support mismatch: ADD/,
  );
  const { components } = await callApi<api.Status>(host, '/v1/status');
  assert.match(components['requests']!.message, /refuses \*\.wild\.example, api\.example, api\.github\.com/);
});
