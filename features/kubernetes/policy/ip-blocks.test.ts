import assert from 'node:assert/strict';
import test from 'node:test';
import { parseCidr } from '../../../base/core/index.ts';
import { IpBlock } from './ip-blocks.ts';

const block = (cidr: string, ...except: string[]): IpBlock => new IpBlock({ cidr, except });

test("a block has none, some or all addresses of the pods' subnets of its family", () => {
  const subnets = ['10.1.0.0/16', '10.2.0.0/16', 'fd01::/64'].map(parseCidr);
  const shares = {
    all: [block('10.0.0.0/8'), block('10.0.0.0/8', '10.3.0.0/16'), block('::/0')],
    some: [block('10.1.0.0/16'), block('10.1.0.0/24'), block('10.0.0.0/8', '10.3.0.0/16', '10.2.0.0/24')],
    none: [block('192.0.2.0/24'), block('10.0.0.0/8', '10.9.0.0/16', '10.0.0.0/14')],
  };
  for (const [share, blocks] of Object.entries(shares))
    for (const each of blocks) assert.equal(each.shareOf(subnets), share, each.label);
});

test('a block contains a host if it has one of its addresses, and excepts none', () => {
  const host = ['192.0.2.1', '192.0.2.130', '198.51.100.1'].map(parseCidr);
  const blocks = [block('192.0.2.0/24'), block('192.0.2.0/24', '192.0.2.128/25'), block('203.0.113.0/24')];
  assert.deepEqual(
    blocks.map((each) => each.containsHost(host)),
    [true, false, false],
  );
});

test('blocks have the same label only if they have the same range and exceptions', () => {
  const [a, b] = ['10.1.0.0/16', '10.2.0.0/16'];
  assert.equal(block('10.0.0.0/8').label, 'weir:ip-block=10.0.0.0/8');
  assert.equal(block('10.0.0.0/8', a, b).label, block('10.0.0.0/8', b, a).label);
  assert.equal(new Set([[], [a], [b]].map((except) => block('10.0.0.0/8', ...except).label)).size, 3);
});
