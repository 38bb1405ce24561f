import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseSocketTable } from './socket-table.ts';

const TABLE = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0016 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 210 1
   1: 010200C0:0016 070200C0:C350 01 00000000:00000000 00:00000000 00000000     0        0 211 1
   2: 0000000000000000FFFF0000010200C0:0016 B80D0120000000000000000007000000:C351 01 0:0 00:0 0 0 0 212 1
`;

test('reads the sockets in one state from procfs, with IPv4-mapped addresses as IPv4', () => {
  const rows = parseSocketTable(TABLE, 1).map(
    ({ local, remote, inode }) => `${local.address} ${local.port} ${remote.address} ${remote.port} ${inode}`,
  );
  assert.deepEqual(rows, ['192.0.2.1 22 192.0.2.7 50000 211', '192.0.2.1 22 2001:db8::7 50001 212']);
});
