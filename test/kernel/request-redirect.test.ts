/** The namespace of the proxies for requests, and the device that leads there. */
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import test from 'node:test';
import { Netlink } from '../../base/kernel/index.ts';
import { RequestRedirect } from '../../network/datapath/index.ts';
import { startDatapath } from './datapath-rig.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { loadedBpffs } from './loaded-bpffs.ts';

await enterEmptyNamespace();

function linksIn(path: string): string[] {
  const netlink = Netlink.openIn(path);
  try {
    return netlink.links().map(({ name }) => name);
  } finally {
    netlink.close();
  }
}

test('proxies that start at the same time get one namespace, to which the device leads', async (t) => {
  using bpffs = loadedBpffs();
  const datapath = await startDatapath(bpffs.path);
  await using _ = { [Symbol.asyncDispose]: () => datapath.close() };
  const redirect = new RequestRedirect(datapath.object, datapath.netlink);
  const attach = t.mock.method(datapath.object, 'attachFilter');
  const paths = await Promise.all([redirect.open(), redirect.open()]);
  assert.equal(new Set(paths.map((path) => statSync(path).ino)).size, 1);
  assert.ok(linksIn(paths[0]).includes('weirl7p'));
  assert.deepEqual(attach.mock.calls[0]?.arguments[3], { isFirst: true }, 'a migration swaps it first');
});
