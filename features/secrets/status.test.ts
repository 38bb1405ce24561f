import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Rule } from '../../policy/index.ts';
import { BOUND, openHost, pairUntil } from './host.test-support.ts';
import { labelWarnings, secretMetrics, secretsStatus } from './status.ts';

const LABEL = 'weir.secrets';

test('the status counts the secrets while nothing is wrong', async () => {
  const { parts, state } = await openHost();
  await parts.renewals.set('a', { ...BOUND, names: ['*.example.com'] });
  state.containers = { bot: { [LABEL]: 'a' }, plain: {} };
  assert.deepEqual(secretsStatus(parts), { state: 'ok', message: '1 secret' });
  await parts.renewals.set('site', await pairUntil('2999-01-01'));
  assert.deepEqual(secretsStatus(parts), { state: 'ok', message: '2 secrets' });
});

test('each secret with a certificate has the time of its expiry as a metric', async () => {
  const { parts } = await openHost();
  await parts.renewals.set('a', BOUND);
  await parts.renewals.set('site', await pairUntil('2999-01-01'));
  assert.deepEqual(secretMetrics(parts.secrets)[0]?.values, [
    { labels: { secret: 'site' }, value: Date.parse('2999-01-01') / 1000 },
  ]);
});

test('the status warns about expired certificates, names of other owners, and networks of other drivers', async () => {
  const { parts, state } = await openHost();
  await parts.renewals.set('a', BOUND);
  await parts.renewals.set('site', await pairUntil('2021-01-01'));
  await parts.secrets.set('wide', () => ({ name: 'wide', value: 'v', names: ['*.github.io', 'a.example'] }));
  state.containers = { inside: { [LABEL]: 'a' }, outside: { [LABEL]: 'a' }, plain: { app: 'web' } };
  state.networks = { outside: 'bridge', plain: 'bridge' };
  const warnings = [
    'the certificate of secret site has expired',
    'secret wide is for *.github.io, which matches the sites of other owners: set it with another --for',
    'outside: weir.secrets has no effect on networks of other drivers (for a bridge, run `weir bridges on`)',
  ];
  assert.deepEqual(secretsStatus(parts), { state: 'warning', message: warnings.join('; ') });
});

test('running containers that cannot start again are listed by their problem', async () => {
  const { parts, state } = await openHost();
  await parts.renewals.set('a', BOUND);
  const missing = { [LABEL]: 'gone' };
  state.containers = { one: missing, two: missing, ended: missing, bot: { [LABEL]: 'a' }, plain: {} };
  const warnings = (secret?: string): string[] =>
    labelWarnings(parts, secret).map((line) => line.replace(/ \(.*/, ''));
  const gone = 'one, two: cannot start again: no secret gone on this host';
  assert.deepEqual([warnings(), warnings('gone'), warnings('a')], [[gone], [gone], []]);
  state.canInspect = false;
  assert.deepEqual(warnings(), [gone, 'bot: cannot start again: no proxy']);
});

test('a secret is reported if rules allow none of its names, or only plain requests on its port', async () => {
  const { parts, state } = await openHost();
  const warnings = async (names: string[], port: string, rules?: object): Promise<string[]> => {
    await parts.renewals.set('a', { ...BOUND, names });
    const toPorts = [{ ports: [{ port, protocol: 'TCP' as const }], ...rules }];
    const rule: Rule = {
      endpointSelector: {},
      egress: [{ toFQDNs: [{ matchName: 'a.example.com' }], toPorts }],
    };
    Object.assign(state, { rules: [rule], containers: { bot: { [LABEL]: 'a' } } });
    return labelWarnings(parts);
  };
  const http = { rules: { http: [{ method: 'GET' }] } };
  assert.deepEqual(await warnings(['b.example.com', 'c.example.com'], '443'), [
    'bot: secret a is for b.example.com:443, which no rule allows',
  ]);
  assert.deepEqual(await warnings(['b.example.com', 'a.example.com'], '443'), []);
  assert.deepEqual(await warnings(['*.example.org'], '443'), []);
  assert.deepEqual(await warnings(['a.example.com'], '443', http), []);
  assert.deepEqual(await warnings(['a.example.com:5000'], '5000'), []);
  assert.deepEqual(await warnings(['a.example.com:5000'], '5000', { serverNames: ['a.example.com'] }), []);
  assert.deepEqual(await warnings(['a.example.com:5000'], '5000', http), [
    'bot: secret a is for a.example.com:5000, whose rules on requests allow no TLS: allow that port without a method or path',
  ]);
});
