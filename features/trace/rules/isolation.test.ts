import assert from 'node:assert/strict';
import test from 'node:test';
import { compile, parsePolicy, type PolicyContext, trace } from '../../../policy/index.ts';
import { RULES } from './isolation-rules.test-support.ts';
import { ROWS } from './isolation-table.test-support.ts';

const GROUPS: Record<string, number> = { front: 2, back: 3, open1: 1, open2: 1, span: 4 };
const groupOf: PolicyContext['groupOf'] = (network) => GROUPS[network] ?? 0;

/** Returns the labels for a table cell: the networks of a container, an address, or a reserved identity. */
function labelsOf(cell: string, id: string): string[] {
  const name = cell.replace(/ \((internal|published)\)/, '');
  if (/^\d/.test(name)) return [`cidr:${name}`];
  const [host, address] = name.split(' ');
  if (host === 'remote-node' && address !== undefined) return [`reserved:${host}`, `cidr:${address}`];
  if (['host', 'remote-node', 'world', 'init', 'unmanaged'].includes(name)) return [`reserved:${name}`];
  const networks = name.split(', ');
  for (const network of networks) assert.ok(network in GROUPS, `unknown network ${network}`);
  return [`id=${id}`, ...networks.map((network) => `weir:network=${network}`)];
}

for (const [from, to, rules, mode, verdict, why] of ROWS) {
  test(`${from} → ${to} with [${rules.join(', ')}], mode ${mode}: ${verdict}`, () => {
    for (const name of rules) assert.ok(name in RULES, `there is no rule ${name}`);
    const chosen = rules.map((name) => RULES[name]);
    const policy = compile(parsePolicy(JSON.stringify(chosen), 'rules.json'));
    const result = trace(
      policy,
      {
        source: labelsOf(from, 'from'),
        destination: labelsOf(to, 'to'),
        dports: [{ port: 80, protocol: 'TCP' }],
        sourceInternal: from.endsWith(' (internal)'),
        destinationInternal: to.endsWith(' (internal)'),
        publishedPorts: to.endsWith(' (published)') ? [{ port: 80, protocol: 'TCP' }] : [],
      },
      { mode, groupOf, isSpanned: (network) => network === 'span' },
    );
    assert.equal(result.verdict, verdict, [why, ...result.lines].join('\n'));
  });
}

test('the table uses every rule', () => {
  assert.deepEqual(
    Object.keys(RULES).filter((name) => !ROWS.some(([, , rules]) => rules.includes(name))),
    [],
  );
});
