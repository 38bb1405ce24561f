/** Compares traces and suggestions for requests inside TLS with what the proxy does. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { callApi, setPolicy } from './api.ts';
import { remove } from './containers.ts';
import { curl, httpsLab, setSecret, startClient } from './https-lab.ts';
import { until } from './run.ts';

const KEY = 'sk-71c2-not-in-a-trace';
const EGRESS =
  'api.openai.com:443, api.github.com:443 GET /repos/.*, www.github.com:443, raw.github.com:443 PUT';
const headerRule = (matchName: string, name: string): object => ({
  toFQDNs: [{ matchName }],
  toPorts: [
    {
      ports: [{ port: '443' }],
      rules: { http: [{ headerMatches: [{ name: 'X-Key', secret: { name }, mismatch: 'REPLACE' }] }] },
    },
  ],
});
const CASES: [method: string, name: string, path: string, isAllowed: boolean, host?: string][] = [
  ['POST', 'api.openai.com', `/v1/${KEY}`, true],
  ['TRACE', 'api.openai.com', '/', false],
  ['GET', 'api.github.com', '/repos/17', true],
  ['PUT', 'api.github.com', '/repos/17', false],
  ['GET', 'api.github.com', '/repos/%2e%2e/a', false],
  ['GET', 'api.github.com', '/repos/17', false, 'www.github.com'],
  ['DELETE', 'www.github.com', '/any', true],
  ['GET', 'raw.github.com', '/', false],
  ['GET', 'a.wild.example', '/free', true],
  ['GET', 'b.wild.example', '/bound', false],
  ['GET', 'c.wild.example', '/missing', false],
];

const https = httpsLab('https-trace');

https.test('traces have the verdicts of the proxy, and suggestions allow what has passed', async (host) => {
  await setSecret(host, 'openai', KEY, '--for', 'api.openai.com', '--header', 'Authorization: Bearer {}');
  await setSecret(host, 'free', 'another-value');
  const egress = Object.entries({ a: 'free', b: 'openai', c: 'missing' }).map(([label, secret]) =>
    headerRule(`${label}.wild.example`, secret),
  );
  const dns = { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchPattern: '*' }] } }] };
  await setPolicy(host, [{ endpointSelector: { matchLabels: { app: 'bot' } }, egress: [...egress, dns] }]);
  await startClient(host, 'bot', 'app=bot', `weir.egress=${EGRESS}`, 'weir.secrets=openai');

  const reasons: string[] = [];
  for (const [method, name, path, isAllowed, other] of CASES) {
    const flags = ['--dport', '443', '--method', method, '--path', path.replace(KEY, 'a'), '-o', 'json'];
    const traced = async (): Promise<api.TraceResult> =>
      JSON.parse(
        await host.weir(
          'policy',
          'trace',
          '-s',
          'container-name:bot',
          '-d',
          name,
          ...flags,
          ...(other ? ['--http-host', other] : []),
        ),
      );
    const before = await traced();
    const answer = await curl(
      host,
      'bot',
      '-4',
      '-X',
      method,
      '-H',
      `Host: ${other ?? name}`,
      `https://${name}${path}`,
      '--path-as-is',
    );
    const { verdict, reason } = await traced();
    const expected = isAllowed ? 'allowed' : 'denied';
    assert.deepEqual(
      [before.verdict, verdict, answer.startsWith('200')],
      [expected, expected, isAllowed],
      reason,
    );
    assert.equal(reason.includes('opens TLS'), answer.endsWith('weir'), `${answer}: ${reason}`);
    reasons.push(reason);
  }
  assert.match(reasons[0]!, /sets the header authorization from the secret openai/);

  const suggested = await until('the last request that has passed is suggested', async () => {
    const [found] = await callApi<api.PolicySuggestion[]>(host, '/v1/policy/suggestions?seconds=600');
    return found?.egress.some((item) => item.endsWith('/free')) === true && found.egress;
  });
  // The names whose requests were all denied keep only their lookup.
  assert.deepEqual(
    suggested.filter((item) => !item.endsWith(':53/udp')),
    [
      'a.wild.example:443 GET /free',
      'api.github.com:443 GET /repos/[0-9]+',
      'api.openai.com:443 POST /v1/[^/?]+',
      'www.github.com:443',
    ],
  );
  await remove(host);
  await startClient(host, 'bot', `weir.egress=${suggested.join(', ')}`, 'weir.secrets=openai');
  for (const [method, name, path] of CASES.filter(([, , , isAllowed]) => isAllowed))
    assert.match(await curl(host, 'bot', '-4', '-X', method, `https://${name}${path}`), /^200/, name);
});
