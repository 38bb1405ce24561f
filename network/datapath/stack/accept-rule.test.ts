import assert from 'node:assert/strict';
import { constants } from 'node:os';
import { test } from 'node:test';
import {
  type Chain,
  type FirewallRule,
  KernelError,
  type NewFirewallRule,
} from '../../../base/kernel/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { ACCEPT_CHAIN, type AcceptFacts, ensureAcceptRule, restrictsByMark } from './accept-rule.ts';
import { consentPorts, usesFlag, canAsk, type ConsentFacts } from './host-consent.ts';
import { FORWARD_FLAG, RESTRICTED } from './marks.ts';

const FORWARD: Chain = {
  firewall: 'nf_tables',
  family: 'ip',
  table: 'filter',
  name: 'FORWARD',
  hook: 'forward',
  drops: true,
  rules: [],
};
const USUAL: AcceptFacts = { flagFamilies: [], hasExposed: false };

function ruleOf(fields: Partial<FirewallRule>): FirewallRule {
  return {
    devices: [],
    outputs: [],
    shape: '',
    protocol: 0,
    ports: [],
    affects: false,
    redirects: false,
    ...fields,
  };
}

/** Returns the rules that are written to a kernel which answers a rule with a class with this error. */
function written(facts: AcceptFacts, error?: number, chains = [FORWARD]): readonly NewFirewallRule[] {
  let result: readonly NewFirewallRule[] = [];
  ensureAcceptRule(chains, facts, (_, { rules }) => {
    const hasClass = rules.some(({ action }) => typeof action === 'object' && 'class' in action);
    if (hasClass && error !== undefined) throw new KernelError('write table', error);
    result = rules;
  });
  return result;
}

test('the accept rule reads the mark only in a family whose table sets the flag', () => {
  const marksOf = (facts: AcceptFacts) => written(facts).flatMap(({ mark }) => mark ?? []);
  assert.deepEqual([marksOf(USUAL), marksOf({ ...USUAL, flagFamilies: [6] })], [[], []]);
  assert.deepEqual(marksOf({ ...USUAL, flagFamilies: [4] }), [FORWARD_FLAG]);
  const reading = written({ flagFamilies: [4], hasExposed: true }).filter(({ mark }) => mark !== undefined);
  assert.deepEqual(
    reading.map(({ states, action }) => `${states?.join(' ')} ${JSON.stringify(action)}`),
    ['new "return"', 'new dnat "accept"'],
  );
});

test('it notes its packets by a class, or by the mark on a kernel without that target', () => {
  assert.deepEqual(written(USUAL)[0]?.action, { class: StackTag.STACK_UNWANTED });
  assert.deepEqual(written(USUAL, constants.errno.ENOENT)[0]?.action, { mark: RESTRICTED });
  assert.throws(() => written(USUAL, constants.errno.EPERM), /EPERM/);
});

test('a chain that sets the mark is replaced by one with a class, unless the kernel has no such target', () => {
  const out = { devices: ['weir+'], outputs: ['weir+'] };
  const rules = [
    ruleOf({ ...out, affects: true, setsMark: true }),
    ruleOf(out),
    ruleOf({ devices: ['weir+'] }),
  ];
  const own: Chain = {
    firewall: 'nf_tables',
    family: 'ip',
    table: 'filter',
    name: ACCEPT_CHAIN,
    drops: false,
    rules,
  };
  const chains = [{ ...FORWARD, rules: [ruleOf({ jump: ACCEPT_CHAIN })] }, own];
  assert.equal(written(USUAL, undefined, chains).length, 3);
  assert.deepEqual(written(USUAL, constants.errno.ENOENT, chains), []);
  assert.deepEqual([chains, [FORWARD], [{ ...own, name: 'FORWARD', table: 'mangle' }]].map(restrictsByMark), [
    true,
    false,
    false,
  ]);
});

test("Docker's usual host sets no flag, and every host with a port that is left to its rules does", () => {
  const usual: ConsentFacts = {
    dockerPortModes: { 4: 'accepted', 6: 'accepted' },
    hasDocker: true,
    hasOthers: false,
    hasExposed: false,
    openSubnets: [{ cidr: '10.210.1.0/24', trusted: [] }],
  };
  const changes: Partial<ConsentFacts>[] = [
    {},
    { hasOthers: true },
    { hasDocker: false },
    { hasExposed: true },
    { dockerPortModes: { 4: 'translated', 6: 'accepted' }, openSubnets: [] },
    { dockerPortModes: { 4: 'proxied', 6: 'accepted' } },
  ];
  assert.deepEqual(
    changes.map((change) => usesFlag(4, { ...usual, ...change })),
    [false, true, true, true, true, true],
  );
  const frontend = {
    address: '0.0.0.0',
    protocol: 6,
    port: 80,
    targets: [{ address: '10.210.1.2', port: 80, weight: 1 }],
  };
  const asked = consentPorts([frontend], usual, new Set(['10.210.1.2']));
  assert.deepEqual([canAsk(asked, usual), canAsk(asked, { ...usual, hasOthers: true })], [false, true]);
});
