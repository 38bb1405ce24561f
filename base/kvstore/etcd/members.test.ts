import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GRPCUnavailableError } from 'etcd3';
import { Members } from './etcd-store.ts';

/** Returns the members that accept a request. */
async function accepting(members: Members, urls: readonly string[]): Promise<string> {
  const accepted: string[] = [];
  for (const url of urls)
    await members
      .policyOf(url)
      .execute(() => void accepted.push(url))
      .catch(() => {});
  return accepted.join();
}

test('sends all requests to the member of this host, and to others only after it has failed', async () => {
  const urls = ['a', 'b', 'c'];
  const members = new Members(urls, 'b');
  assert.equal(await accepting(members, urls), 'b');
  const fail = (): never => {
    throw new GRPCUnavailableError('down');
  };
  await assert.rejects(async () => members.policyOf('b').execute(fail));
  assert.equal(await accepting(members, urls), 'a,c');
  assert.equal(await accepting(new Members(urls, 'elsewhere'), urls), 'a,b,c');
});
