import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compile, PUBLIC_NAMES, type Rule } from '../../../policy/index.ts';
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
    hostAddresses: () => ['2001:db8:1::1'],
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

test('a private address is reached through the proxy only if a rule has its name, and not just all public ones', async () => {
  const publicNames: Rule = { endpointSelector: {}, egress: [{ toFQDNs: [{ matchPattern: PUBLIC_NAMES }] }] };
  assert.equal(await resolve('a.example', ['192.168.1.1'], [publicNames]), '192.168.1.1');
  assert.equal(await resolve('a.example', ['2001:db8:1:2::9'], [publicNames]), '2001:db8:1:2::9');
  assert.equal(await resolve('a.example', ['203.0.113.1'], [publicNames]), SYNTHETIC);
  assert.equal(await resolve('a.example', ['192.168.1.1'], [publicNames, ALL_NAMES]), SYNTHETIC);
  const exempt: Rule = {
    endpointSelector: {},
    egress: [{ toFQDNs: [{ matchName: 'a.example' }], isOnlyPublic: true }],
  };
  assert.equal(await resolve('a.example', ['192.168.1.1'], [exempt]), '192.168.1.1');
  assert.equal(await resolve('a.example', ['203.0.113.1'], [exempt]), SYNTHETIC);
});

test('an address that no rule keeps the container from is replaced', async () => {
  const [range, other] = ['203.0.113.0/24', '198.51.100.0/24'];
  const rules: Omit<Rule, 'endpointSelector'>[] = [
    { egress: [{ toCIDR: [range] }] },
    { egress: [{ toCIDRSet: [{ cidr: '0.0.0.0/0', except: [other] }] }] },
    { egressDeny: [{ toCIDR: [other] }] },
    { egressDeny: [{ toCIDRSet: [{ cidr: range, except: ['203.0.113.0/28', '203.0.113.128/28'] }] }] },
    { egressDeny: [{ toCIDRSet: [{ cidr: '0.0.0.0/0', except: [range] }] }] },
  ];
  for (const rule of rules)
    assert.equal(
      await resolve('a.example', ['203.0.113.1'], [ALL_NAMES, { endpointSelector: {}, ...rule }]),
      SYNTHETIC,
      JSON.stringify(rule),
    );
});

test('one of several names, ranges or exceptions in a rule is enough', async () => {
  const [cidrs, endpointSelector] = [['198.51.100.0/24', '203.0.113.0/24'], {}];
  const named: Rule = {
    endpointSelector,
    egress: [{ toFQDNs: [{ matchName: 'b.example' }, { matchName: 'a.example' }] }],
  };
  assert.deepEqual(
    [await resolve('a.example', [], [named]), await resolve('c.example', [], [named])],
    [SYNTHETIC, 'by the server'],
  );
  const rules: Rule[] = [
    { endpointSelector, egressDeny: [{ toCIDR: cidrs }] },
    { endpointSelector, egress: [{ toCIDRSet: [{ cidr: '0.0.0.0/0', except: cidrs }] }] },
  ];
  for (const rule of rules)
    assert.equal(await resolve('a.example', ['203.0.113.1'], [named, rule]), '203.0.113.1');
});

test('a query fails if no synthetic address is left, and the exception * leaves all names to the server', async () => {
  const addresses = (domains: string[]) => {
    const options = { exceptions: { domains, cidrs: [] }, isInside: () => false, addressOf: () => undefined };
    const names = new ProxiedNames({ ...options, real: { of: async () => [] } });
    return names.addressesOf('a.example', { rules: [], server: '', isAudited: true });
  };
  assert.equal(addresses(['*']), undefined);
  assert.deepEqual(await addresses([])?.then((found) => [found]), [undefined]);
});

test('a name that is only in a deny rule gets no synthetic address', async () => {
  const denying: Rule = { endpointSelector: {}, egressDeny: [{ toFQDNs: [{ matchName: 'a.example' }] }] };
  assert.equal(await resolve('a.example', [], [denying]), 'by the server');
});
