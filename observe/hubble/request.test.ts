import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseFlowsRequest } from './request.ts';

test('the number, the times and follow choose the flows as in Hubble', () => {
  const since = { seconds: '60', nanos: 5 };
  for (const [request, query] of [
    [{}, {}],
    [{ number: '20' }, { last: 20 }],
    [{ number: '3', first: true }, { first: 3 }],
    [{ number: '18446744073709551615' }, {}],
    [{ follow: true }, { follow: true, last: 0 }],
    [
      { follow: true, since },
      { follow: true, since: '1970-01-01T00:01:00.000000005Z' },
    ],
  ] as const)
    assert.deepEqual(parseFlowsRequest(request), { allow: [], deny: [], ...query });
  assert.throws(() => parseFlowsRequest({ first: true, follow: true }), /cannot be combined/);
  assert.throws(
    () => parseFlowsRequest({ until: { seconds: '9000000000000000' } }),
    /until is not a valid time/,
  );
});

test('the filter by encryption keeps the value false', () => {
  assert.deepEqual(parseFlowsRequest({ whitelist: [{ encrypted: [false] }] }).allow, [
    { encrypted: ['false'] },
  ]);
});

test('each event type becomes a filter, and the subtype of a drop its reason', () => {
  const event_type = [{ type: 129 }, { type: 1, match_sub_type: true, sub_type: 133 }, { type: 2 }];
  assert.deepEqual(parseFlowsRequest({ whitelist: [{ source_port: ['80'], event_type }] }).allow, [
    { sourcePort: ['80'], eventType: ['l7'] },
    { sourcePort: ['80'], eventType: ['drop'], dropReasonDesc: ['133'] },
  ]);
});
