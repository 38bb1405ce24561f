import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compile, type Rule } from '../../../policy/index.ts';
import { ProxiedNames } from './proxied-names.ts';

const SYNTHETIC = '198.18.0.1';
const ALL_NAMES: Rule = { endpointSelector: {}, egress: [{ toFQDNs: [{ matchPattern: '*' }] }] };

async function resolve(
  name: string,
  real: string[],
  rules = [ALL_NAMES],
  isAudited = false,
): Promise<string> {
  const names = new ProxiedNames({
    exceptions: { domains: ['corp.example'], cidrs: ['10.0.0.0/8'] },
    isInside: (address) => address === '172.20.0.2',
    addressOf: () => SYNTHETIC,
    real: { of: async () => real },
  });
  const addresses = await names.addressesOf(name, { rules: compile(rules).rules, server: '', isAudited });
  return addresses?.join() ?? 'by the server';
}

test('an allowed name gets a synthetic address, whether or not the DNS server knows it', async () => {
  assert.equal(await resolve('a.example', []), SYNTHETIC);
  assert.equal(await resolve('notcorp.example', ['203.0.113.1']), SYNTHETIC);
});

test('the server answers for excepted domains, local names, and names that look like addresses', async () => {
  for (const name of [
    'corp.example',
    'a.b.corp.example',
    'db',
    'a.localhost',
    '10.1.1.1',
    '0x7f.0x1',
    'a\\032b.example',
  ])
    assert.equal(await resolve(name, []), 'by the server', name);
});

test('a name keeps only those real addresses that are excepted, local or of a container', async () => {
  for (const address of ['10.1.2.3', '127.0.0.1', '172.20.0.2'])
    assert.equal(await resolve('a.example', ['203.0.113.1', address]), address);
});

test('a name keeps a real address that a rule denies', async () => {
  const denying: Rule = { endpointSelector: {}, egressDeny: [{ toCIDR: ['203.0.113.0/24'] }] };
  const excepting: Rule = {
    endpointSelector: {},
    egress: [{ toCIDRSet: [{ cidr: '0.0.0.0/0', except: ['203.0.113.0/24'] }] }],
  };
  for (const rule of [denying, excepting])
    assert.equal(await resolve('a.example', ['203.0.113.1'], [ALL_NAMES, rule]), '203.0.113.1');
});

test('a name that no rule of the container has gets a synthetic address only in audit mode', async () => {
  assert.equal(await resolve('a.example', [], []), 'by the server');
  assert.equal(await resolve('a.example', [], [], true), SYNTHETIC);
});
