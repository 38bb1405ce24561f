import assert from 'node:assert/strict';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { parsePolicy, type Rule } from '../../policy/index.ts';
import { ProxyCheck } from './proxy-check.ts';

const folder = temporaryFolder();
chmodSync(folder, 0o755);

/** Returns the check for a program that only prints a version. */
function withEnvoy(version: string, mode = 0o755): ProxyCheck {
  const envoyPath = join(folder, `${version}-${mode.toString(8)}`);
  writeFileSync(envoyPath, `#!/bin/sh\necho envoy version: 0a/${version}/Clean`);
  chmodSync(envoyPath, mode);
  return new ProxyCheck({ proxyEngine: 'envoy', envoyPath });
}

function rulesOf(port: number, more: object): Rule[] {
  const egress = [{ toFQDNs: [{ matchName: 'api.example' }], toPorts: [{ ports: [{ port }], ...more }] }];
  return parsePolicy(JSON.stringify([{ endpointSelector: {}, egress }]), 'rules.json');
}

const header = (match: object): Rule[] => rulesOf(80, { rules: { http: [{ headerMatches: [match] }] } });
const PLAIN = header({ name: 'X-Token', regex: '[0-9]+' });
const secret = { name: 'key' };

test('refuses and warns about what Envoy cannot enforce', () => {
  const check = withEnvoy('1.40.2');
  for (const rules of [PLAIN, rulesOf(443, { serverNames: ['api.example'] })]) {
    check.require(rules);
    assert.equal(check.warningFor(rules, []), undefined);
  }
  for (const [rules, message] of [
    [rulesOf(443, { rules: { http: [{}] } }), /inside TLS, as for api.example:443/],
    [rulesOf(8443, { terminatingTLS: { secret } }), /terminatingTLS/],
    [rulesOf(80, { originatingTLS: { secret } }), /originatingTLS/],
    [header({ name: 'X-Key', secret }), /a secret for the header x-key/],
    [header({ name: 'X-Key', value: 'a', mismatch: 'DELETE' }), /mismatch: DELETE/],
    [header({ name: 'X-Forwarded-Proto', value: 'http' }), /a rule on the header x-forwarded-proto/],
    [header({ name: 'X-Key', regex: '.*a.{20}' }), /so large a pattern/],
  ] as const) {
    assert.throws(() => check.require(rules), { code: 'PROXY_UNSUPPORTED', message });
    assert.match(check.warningFor(rules, []) ?? '', message);
  }
});

test('says what to do if Envoy is missing, too old, another program, or only for root', () => {
  for (const [check, message] of [
    [
      new ProxyCheck({ proxyEngine: 'envoy', envoyPath: join(folder, 'none') }),
      /none is not a file; install/,
    ],
    [withEnvoy('1.39.9'), /is version 1.39.9; install Envoy 1.40/],
    [withEnvoy('other'), /does not print the version of Envoy/],
    [withEnvoy('1.41.0-dev', 0o700), /without privileges/],
  ] as const) {
    assert.throws(() => check.require(PLAIN), { code: 'PROXY_MISSING', message });
    assert.equal(check.checksServerNames, false);
    check.require(rulesOf(80, {}));
  }
});

test('warns while the names of labels restrict no server names, and says whether a restart is enough', () => {
  const [names, others] = [
    rulesOf(443, {}),
    parsePolicy('[{"endpointSelector":{},"egress":[{"toEntities":["host"]}]}]', 'f'),
  ];
  const mixed = [...others, { ...others[0]!, egress: [...others[0]!.egress!, ...names[0]!.egress!] }];
  const check = new ProxyCheck({ proxyEngine: 'envoy', envoyPath: join(folder, '1.40.3-755') });
  assert.equal(check.warningFor([], others), undefined);
  assert.match(
    check.warningFor([], mixed) ?? '',
    /allows other sites on its addresses: .* is not a file.*, then restart weir$/,
  );
  const restarted = withEnvoy('1.40.3');
  assert.match(check.warningFor([], names) ?? '', /addresses: restart weir to use Envoy$/);
  assert.deepEqual([restarted.warningFor([], names), restarted.checksServerNames], [undefined, true]);
});

test('rules on server names need the program too, and HAProxy has no limits', () => {
  assert.throws(() => withEnvoy('1.39.9').require(rulesOf(443, { serverNames: ['a'] })), {
    code: 'PROXY_MISSING',
  });
  const check = new ProxyCheck({ proxyEngine: 'haproxy' });
  assert.deepEqual(
    [check.engine.limits, check.warningFor(rulesOf(443, { rules: { http: [{}] } }), [])],
    [undefined, undefined],
  );
});
