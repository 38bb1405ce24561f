import assert from 'node:assert/strict';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import type { TLSSocket } from 'node:tls';
import { connectWithKey, Link, listenWithKeys } from './link.ts';

const MAX_LINE = 10;

/** Returns the server's end of a connection on which the client has sent `text`. */
async function afterSending(context: TestContext, text: string): Promise<Link> {
  const psk = Buffer.alloc(32, 1);
  let accept: (identity: string, socket: TLSSocket) => void = () => {};
  const accepted = new Promise<TLSSocket>((resolve) => (accept = (_identity, socket) => resolve(socket)));
  const options = { handshakeMs: 60_000, keyOf: () => psk, onConnection: () => {}, accept };
  const server = await listenWithKeys(0, options);
  const client = connectWithKey('127.0.0.1', (server.address() as AddressInfo).port, { identity: 'a', psk });
  client.on('error', () => {}).write(text);
  const link = new Link(await accepted, 0, MAX_LINE);
  context.after(() => {
    link.close();
    client.destroy();
    server.close();
  });
  return link;
}

test('a link refuses a line that is too long, with or without its end', async (context) => {
  for (const text of ['"123456789"', '"123456789"\n']) {
    await assert.rejects((await afterSending(context, text)).receive(60_000), /too long/);
    await assert.rejects((await afterSending(context, text)).messages(60_000).next(), /too long/);
  }
});

test('a link receives a line of the maximum length, and an empty line as undefined', async (context) => {
  assert.equal(await (await afterSending(context, '"12345678"\n')).receive(60_000), '12345678');
  assert.equal(await (await afterSending(context, '\n')).receive(60_000), undefined);
});
