import assert from 'node:assert/strict';
import { test } from 'node:test';
import { settled, socketPair } from '../sockets.test-support.ts';
import { Peer, SOCKET_OPTIONS } from './peer.ts';

/** More than the kernel's buffers of a connection take. */
const FLOOD = Buffer.alloc(16 << 20);

test('reads bytes in the sizes that are asked for, and fewer or none at the end', async (context) => {
  const [end, socket] = await socketPair(context, SOCKET_OPTIONS);
  const peer = new Peer(socket);
  for (const text of ['a', 'bc', 'def', 'g', 'hi', 'j']) await (end.socket.write(text), settled());
  end.socket.end();
  const results = [
    await peer.peek(2),
    await peer.some(2),
    await peer.some(9),
    await peer.read(5),
    await peer.peek(9),
  ];
  assert.deepEqual(results.map(String), ['abc', 'ab', 'c', 'defgh', 'ij']);
  assert.deepEqual(
    [await peer.read(3), await peer.some(1), await peer.peek(1)],
    [undefined, undefined, Buffer.alloc(0)],
  );
});

test('reads only a little more than its caller takes', async (context) => {
  const [end, socket] = await socketPair(context, SOCKET_OPTIONS);
  const peer = new Peer(socket);
  end.socket.write(FLOOD);
  await peer.peek(1);
  await settled();
  assert.ok(socket.bytesRead <= 6 * 65_536, `${socket.bytesRead} bytes`);
  assert.equal((await peer.read(1 << 20))?.length, 1 << 20);
});

test('writing waits while the other side does not read, until it does or the socket is destroyed', async (context) => {
  for (const isDestroyed of [false, true]) {
    const [end, socket] = await socketPair(context, SOCKET_OPTIONS);
    const peer = new Peer(socket);
    let isWritten = false;
    end.socket.pause();
    const written = peer.write(FLOOD).then(() => (isWritten = true));
    await settled();
    assert.equal(isWritten, false);
    if (isDestroyed) socket.destroy();
    else end.socket.resume();
    await written;
  }
});

test('small writes share a system call until there are 64, and a socket that has ended takes none', async (context) => {
  const [end, socket] = await socketPair(context, SOCKET_OPTIONS);
  const peer = new Peer(socket);
  const queued: number[] = [];
  for (let count = 0; count < 64; count++)
    queued.push(await peer.write(Buffer.of(1)).then(() => socket.writableLength));
  assert.deepEqual(queued.slice(-2), [63, 0]);
  socket.end();
  await peer.write(Buffer.of(1));
  assert.deepEqual([await end.outcome, end.bytes.length, socket.errored], ['end', 64, null]);
});

test('a few unread chunks do not pause the socket', async (context) => {
  const [end, socket] = await socketPair(context, SOCKET_OPTIONS);
  end.socket.write('a');
  await new Peer(socket).peek(1);
  assert.equal(socket.isPaused(), false);
});
