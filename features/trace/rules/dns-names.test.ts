import assert from 'node:assert/strict';
import test from 'node:test';
import { compile, parsePolicy, type PolicyContext, type Rule, trace } from '../../../policy/index.ts';

const CONTEXT: PolicyContext = { mode: 'default', groupOf: () => 0 };

function rule(egress: object[]): Rule[] {
  return parsePolicy(JSON.stringify([{ endpointSelector: {}, egress }]), 'test');
}

test('a trace to a DNS name uses the rules that select it', () => {
  const ports = [{ port: '443', protocol: 'TCP' }];
  const policy = compile(rule([{ toFQDNs: [{ matchName: 'api.example' }], toPorts: [{ ports }] }]));
  const verdictOf = (name: string): string => {
    const dports = [{ port: 443, protocol: 'TCP' as const }];
    return trace(policy, { source: ['app=web'], destination: [`fqdn:${name}`], dports }, CONTEXT).verdict;
  };
  assert.deepEqual(['API.example', 'www.example'].map(verdictOf), ['allowed', 'denied']);
  const dns = {
    source: ['app=web'],
    destination: ['reserved:world'],
    dports: [{ port: 53, protocol: 'UDP' as const }],
  };
  const { verdict, reason } = trace(policy, dns, CONTEXT);
  assert.deepEqual([verdict, /the agent forwards DNS queries/.test(reason)], ['redirected', true]);
});
