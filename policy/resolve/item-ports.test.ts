import assert from 'node:assert/strict';
import test from 'node:test';
import { SCTP, TCP, UDP } from '../../base/core/index.ts';
import type { PortRule } from '../rule.ts';
import { portSetsOfRule } from './item-ports.ts';

test('the protocol ANY means TCP alone only in a rule on requests', () => {
  const protocolsOf = (rule: PortRule): Set<number> =>
    new Set(portSetsOfRule(rule).map(({ protocol }) => protocol));
  const ports = [{ port: '80', protocol: 'ANY' as const }];
  assert.deepEqual(protocolsOf({ ports }), new Set([TCP, UDP, SCTP]));
  assert.deepEqual(protocolsOf({ ports, rules: { http: [{ method: 'GET' }] } }), new Set([TCP]));
});
