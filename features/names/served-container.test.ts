import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Client, ServedContainer, type ServingParts } from './served-container.ts';

test("while domains are blocked, the filters keep all queries from Docker's server, also without a bridge", () => {
  const attached: string[] = [];
  const blockedNames = { isActive: true };
  const resolvers = {
    attach: (_path: string, { guarded }: { guarded: string }) => void attached.push(guarded),
  };
  const client = { hasRules: false, needsAgent: false } as Client;
  const held = { release: () => [] };
  const served = new ServedContainer(
    { blockedNames, held, resolvers } as unknown as ServingParts,
    'path',
    client,
  );
  served.servers = [];
  served.update(client);
  blockedNames.isActive = false;
  served.update(client);
  assert.deepEqual(attached, ['lists', 'none']);
});
