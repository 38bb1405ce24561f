import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ruleOfTexts } from '../declared/declared-rules.ts';
import { compile } from '../resolve/compile.ts';
import type { Rule } from '../rule.ts';
import { allowedProxyWarning, allowedProxyWarnings, findProxyVariables } from '../index.ts';

const CASES: [egress: string, variable: string, warns: boolean][] = [
  ['proxy.test:3128', 'HTTPS_PROXY=http://proxy.test:3128', true],
  ['*.test', 'http_proxy=Proxy.Test:3128/', true],
  ['10.0.0.0/8:1080', 'ALL_PROXY=socks5h://10.1.2.3', true],
  ['[fd00::1]:3128', 'https_proxy=http://[fd00:0::1]:3128', true],
  ['squid:3128', 'https_proxy=http://squid:3128', true],
  ['host:3128', 'https_proxy=http://host.docker.internal:3128', true],
  ['world:3128', 'https_proxy=http://proxy.test:3128', true],
  ['world', 'https_proxy=http://proxy.test:3128', false],
  ['proxy.test:443', 'https_proxy=http://proxy.test:3128', false],
  ['proxy.test:3128/udp', 'https_proxy=http://proxy.test:3128', false],
  ['proxy.test:3128', 'NO_PROXY=proxy.test:3128', false],
  ['proxy.test:3128', 'HTTPS_PROXY=', false],
  ['all:3128', 'HTTPS_PROXY=http://localhost:3128', false],
  ['not a rule', 'HTTPS_PROXY=http://proxy.test:3128', false],
];

test('warns only about an item that allows the host and the port of a proxy variable', () => {
  for (const [egress, variable, warns] of CASES)
    assert.equal(
      allowedProxyWarnings(egress, findProxyVariables([variable])).length,
      Number(warns),
      `${egress} ${variable}`,
    );
});

test('a warning names item, variable and remedy, but no credentials', () => {
  const [warning = ''] = allowedProxyWarnings(
    'a.test:443, proxy.test',
    findProxyVariables(['HTTPS_PROXY=http://me:hu/s@h@proxy.test:3128']),
  );
  assert.match(
    warning,
    /^the rule proxy\.test allows proxy\.test:3128, the proxy in HTTPS_PROXY, .*upstream-proxy$/,
  );
  assert.doesNotMatch(warning, /me:|s@h/);
});

test('the rules of a container count together: secrets, other sources, denials and resolved addresses', () => {
  const variables = findProxyVariables(['HTTPS_PROXY=http://proxy.test:3128']);
  const warns = (...rules: Rule[]): boolean =>
    allowedProxyWarning(compile(rules).rules, variables, () => ({ addresses: ['10.0.0.1'], peers: [] })) !==
    undefined;
  const allowing = (egress: string): Rule => ruleOfTexts({}, { egress });
  assert.ok(warns(allowing('10.0.0.1:3128')));
  assert.ok(warns(allowing('world'), { endpointSelector: {}, secret: { name: 'key', names: ['a.test'] } }));
  assert.ok(!warns(allowing('proxy.test'), { ...allowing('a.test'), layer: 'network shop' }));
  assert.ok(
    !warns(allowing('proxy.test'), { endpointSelector: {}, egressDeny: [{ toCIDR: ['10.0.0.0/8'] }] }),
  );
});
