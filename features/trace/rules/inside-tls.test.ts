import assert from 'node:assert/strict';
import test from 'node:test';
import { sized } from '../../../base/core/long.test-support.ts';
import * as fc from '../../../base/core/random.test-support.ts';
import { compile, trace } from '../../../policy/index.ts';
import { allow, declare, get, list, NAMES } from '../../../policy/resolve/egress-lists.test-support.ts';
import { contextOf } from '../../../policy/resolve/identities.test-support.ts';

test('a traced request needs an item for its name in each list', async () => {
  const context = contextOf({ mode: 'default' });
  const dports = [{ port: 443, protocol: 'TCP' as const }];
  const property = fc.property(fc.tuple(list, list, list), (lists) => {
    const { labels, rules } = declare(lists);
    for (const name of NAMES) {
      const query = { source: labels, destination: [`fqdn:${name}`], dports, request: get(name, '/x') };
      assert.equal(
        trace(compile(rules), query, context).verdict !== 'denied',
        allow(lists, name, '/x'),
        name,
      );
    }
  });
  await fc.assert(property, { numRuns: sized(25, 300) });
});
