import assert from 'node:assert/strict';
import test from 'node:test';
import { compile, DeclaredRules, trace, type TraceQuery } from '../../../policy/index.ts';

const INSPECT = 'weir:inspect=all except pin.b.io,*.c.io';
const declared = new DeclaredRules({ mode: 'on', checksServerNames: true, optionsOf: () => ({}) });
const GET: Partial<TraceQuery> = {
  request: { kind: 'http', method: 'GET', path: '/', host: '', headers: [] },
};

function outcomeOf(labels: string[], target: string, more: Partial<TraceQuery> = {}): string {
  const [name, port, protocol = 'TCP'] = target.split(/[:/]/) as [string, string, 'UDP'?];
  const query: TraceQuery = {
    source: labels,
    destination: [`fqdn:${name}`],
    dports: [{ port: Number(port), protocol }],
  };
  const policy = compile(declared.of([...new Set([...labels, INSPECT])]));
  const { verdict, reason } = trace(policy, { ...query, ...more }, { mode: 'default', groupOf: () => 0 });
  return verdict !== 'denied' && reason.includes('opens TLS') ? 'intercepted' : verdict;
}

for (const [egress, target, expected, query] of [
  ['a.io', 'a.io:443', 'intercepted', GET],
  ['a.io', 'a.io:80', 'allowed', GET],
  ['a.io', 'a.io:8443', 'denied'],
  ['a.io', 'a.io:22', 'denied'],
  ['a.io, a.io:22', 'a.io:22', 'allowed'],
  ['a.io:443/udp', 'a.io:443/UDP', 'denied'],
  ['a.io:8000-9000', 'a.io:8443', 'intercepted', GET],
  ['a.io:8443 PUT', 'a.io:8443', 'denied', GET],
  ['a.io:443', 'a.io:443', 'denied', { request: { kind: 'tls', serverName: 'other.io' } }],
  ['a.io:443, world:443', 'a.io:443', 'intercepted', GET],
  ['*.b.io', 'x.b.io:443', 'intercepted', GET],
  ['*.b.io', 'pin.b.io:443', 'allowed', GET],
  ['*.b.io', 'pin.b.io:22', 'allowed'],
  ['x.c.io:443', 'x.c.io:443', 'allowed', GET],
  ['x.c.io:443', 'y.c.io:443', 'denied', GET],
  ['a.io', 'pin.b.io:443', 'denied', GET],
] as const)
  test(`with inspection and ${egress}, ${target} is ${expected}`, () => {
    assert.equal(outcomeOf([`container:weir.egress=${egress}`, INSPECT], target, query), expected);
  });

test('a container with the same rules but without the label is not inspected', () => {
  assert.equal(outcomeOf(['container:weir.egress=a.io'], 'a.io:443', GET), 'allowed');
});
