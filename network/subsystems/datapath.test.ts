import assert from 'node:assert/strict';
import { test } from 'node:test';
import { committed, parsed } from '../datapath/policy/enforcement.test-support.ts';
import { identityLabelsSubsystem } from './datapath.ts';
import { openSubsystem } from './node.test-support.ts';

test('the labels of an identity come from this host, another host, a DNS name or a range', async (t) => {
  const { enforcement, ipcache } = committed(t);
  const egress = [{ toFQDNs: [{ matchName: 'a.test' }] }, { toCIDR: ['192.0.2.0/24'] }];
  enforcement.apply(parsed({ endpointSelector: {}, egress }));
  enforcement.addNames('a.test', ['198.51.100.1']);
  const overlay = { labelsOf: (id: number) => (id === 700 ? ['container:app=db'] : undefined) };
  const { labelsOf } = await openSubsystem(identityLabelsSubsystem, {
    identities: new Map([[300, { labels: ['container:app=web'] }]]),
    datapath: { enforcement, ipcache, overlay },
  });
  const [range, named] = [enforcement.ranges[0]!.id, ipcache.identityOf('198.51.100.1')];
  assert.deepEqual([300, 700, 999, named, range, range + 99].map(labelsOf), [
    ...[['container:app=web'], ['container:app=db'], []],
    ...[['fqdn:a.test'], ['cidr:192.0.2.0/24'], []],
  ]);
});
