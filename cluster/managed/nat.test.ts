import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeNatProblem, unansweredHint } from './nat.ts';

const direct = { address: '192.0.2.1', source: '10.1.0.2', own: '10.1.0.2' };
const report = { name: 'host1', address: '192.0.2.1', source: '10.1.0.2', closed: [2482] };
const [always, never] = [async (): Promise<boolean> => true, async (): Promise<boolean> => false];

test('a host that answers at a further address is behind NAT only if its own is unreachable', async () => {
  const inner = { ...report, address: '10.0.0.1' };
  assert.match(
    (await describeNatProblem(direct, inner, never)) ?? '',
    /host1 answers at 192\.0\.2\.1, but .* 10\.0\.0\.1, which is behind NAT .* VPN/,
  );
  assert.equal(await describeNatProblem(direct, inner, always), undefined);
});

test('a new host that the cluster sees at another address, and cannot reach, is behind NAT', async () => {
  assert.match(
    (await describeNatProblem(direct, { ...report, source: '192.0.2.2' }, always)) ?? '',
    /host1 sees it as 192\.0\.2\.2, and cannot reach 10\.1\.0\.2: .* set node-address/,
  );
});

for (const [condition, connection, answer] of [
  ['both ends see the same source', { ...direct, own: '10.2.0.2' }, report],
  ['the other host does not report the source', direct, { name: 'host1', address: '192.0.2.1', closed: [1] }],
  [
    'the host joins with its public address',
    { ...direct, own: '192.0.2.2' },
    { ...report, source: '192.0.2.2' },
  ],
  ['the private address is reachable too', direct, { ...report, source: '192.0.2.2', closed: [] }],
] as const)
  test(`NAT is not the reason for a failed join if ${condition}`, async () => {
    assert.equal(await describeNatProblem(connection, answer, never), undefined);
  });

test('the hint for hosts that do not answer names a VPN if they all have private addresses', () => {
  assert.match(unansweredHint(['10.0.0.1:2481', '[fd00::1]:2481']), /^these addresses are private: .* VPN/);
  for (const other of ['192.0.2.1:2481', 'host1.example:2481'])
    assert.match(unansweredHint(['10.0.0.1:2481', other]), /^open TCP port 2481/);
});
