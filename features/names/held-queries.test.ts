import assert from 'node:assert/strict';
import { constants } from 'node:os';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { inNetworkNamespace, KernelError } from '../../base/kernel/index.ts';
import { ADMITTED, type DockerResolvers } from '../../network/datapath/index.ts';
import { HeldQueries } from './held-queries.ts';

test('a container that ends before its filters are attached is skipped', () => {
  const held = new HeldQueries({
    datapath: { endpoints: { list: () => [] } },
    runtime: { namespaceOf: (path: string) => path },
    resolvers: { attach: (path: string) => inNetworkNamespace(path, () => {}) },
  } as never);
  const ended = `${import.meta.filename}.missing`;
  held.hold(ended);
  assert.deepEqual(held.release(ended), []);
});

test("queries stay held until the gate has admitted the container's port", () => {
  const link = { group: 0 };
  const held = new HeldQueries({
    datapath: {
      endpoints: { list: () => [], withAddress: () => ({ isBridged: true }) },
      netlink: { link: () => link },
    },
    runtime: { namespaceOf: (path: string) => path },
    resolvers: { attach() {} },
  } as never);
  held.hold('new');
  assert.deepEqual([held.isEarly('new', ''), held.isEarly('running', '')], [true, false]);
  link.group = ADMITTED;
  assert.equal(held.isEarly('new', ''), false);
});

function heldWith(attach: DockerResolvers['attach']): HeldQueries {
  const query = { query: Buffer.alloc(0), client: { address: '127.0.0.1', port: 999 } };
  return new HeldQueries(
    sketchOf<ConstructorParameters<typeof HeldQueries>[0]>({
      datapath: { endpoints: { list: () => [] } },
      runtime: { namespaceOf: (sandbox: string) => (sandbox === 'early' ? undefined : '/proc/self/ns/net') },
      resolvers: { attach, takeUnanswered: () => [query] },
    }),
  );
}

test('the filters are attached once, when the namespace exists, and the queries that have waited are returned once', (context) => {
  const attach = context.mock.fn<DockerResolvers['attach']>();
  const held = heldWith(attach);
  for (const sandbox of ['early', 'new', 'new']) held.hold(sandbox);
  assert.equal(attach.mock.callCount(), 1);
  assert.deepEqual(
    ['early', 'new', 'new'].map((sandbox) => held.release(sandbox).length),
    [0, 1, 0],
  );
});

test('a refusal of the kernel leaves a container without held queries, and any other error is thrown', () => {
  const holdWith = (error: Error) => (): void =>
    heldWith(() => {
      throw error;
    }).hold('new');
  assert.doesNotThrow(holdWith(new KernelError('attach', constants.errno.EINVAL)));
  assert.throws(holdWith(new TypeError('a bug')), TypeError);
});
