/**
 * Passes one call between a client and dockerd as bytes, so that streams, upgrades and half-closed connections need no
 * special handling. The response gets `Connection: close`: the client's next call then comes on a new connection, where
 * the proxy sees its head without parsing bodies.
 */
import { once } from 'node:events';
import { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { closing, readHead, responseStatus } from './head.ts';

const CONTINUE = 100;
const SWITCHING_PROTOCOLS = 101;
/** Time for a client that is still sending to read the end of the response. dockerd waits as long. */
const LINGER_MS = 500;
/** Pause between the head of an upgrade and its stream. Docker's Python client loses what arrives with the head. */
const UPGRADE_MS = 10;

type Done = (error?: Error | null) => void;

/**
 * A connection to dockerd that ignores write errors. dockerd may answer and close before it has read all input, and a
 * write error would discard the part of the answer that was not read yet.
 */
class Upstream extends Socket {
  override _write(chunk: Buffer, encoding: BufferEncoding, done: Done): void {
    // oxlint-disable-next-line no-underscore-dangle -- the name is Node’s
    super._write(chunk, encoding, () => done());
  }

  override _writev(chunks: { chunk: Buffer; encoding: BufferEncoding }[], done: Done): void {
    // oxlint-disable-next-line no-underscore-dangle -- the name is Node’s
    super._writev?.(chunks, () => done());
  }
}

/** Ends the response, and closes the connection if the client does not. */
export function hangUp(client: Socket, last: Buffer = Buffer.alloc(0)): void {
  if (!client.writable) return;
  client.unpipe().resume();
  client.end(last, () => {
    const timer = setTimeout(() => client.destroy(), LINGER_MS).unref();
    client.once('close', () => clearTimeout(timer));
  });
}

/** Passes the head of the response, and any `100 Continue` before it. */
async function passHead(docker: Socket, client: Socket): Promise<void> {
  const head = await readHead(docker);
  const status = responseStatus(head);
  const isFinal = status !== undefined && status > SWITCHING_PROTOCOLS;
  client.write(isFinal ? closing(head) : head, 'latin1');
  if (status === CONTINUE) await passHead(docker, client);
  else if (status === SWITCHING_PROTOCOLS && docker.readableLength > 0) await sleep(UPGRADE_MS);
}

function passBody(docker: Socket, client: Socket): void {
  const finish = (): void => {
    // after a reset, the socket still has what it has read before
    for (let rest: unknown; client.writable && (rest = docker.read()) !== null;) client.write(rest as Buffer);
    hangUp(client);
  };
  if (!docker.readable) return finish();
  docker.pipe(client, { end: false });
  for (const event of ['end', 'close'])
    docker.once(event, () => {
      docker.unpipe(client);
      finish();
    });
}

export interface TunnelOptions {
  dockerSocket: string;
  /** What was read from the client already. */
  head: string;
  /** False for other protocols than HTTP/1, such as gRPC. Their responses are not changed. */
  isHttp: boolean;
}

/** Connects a client with dockerd until one of them closes. Rejects if dockerd does not accept the connection. */
export async function tunnel(client: Socket, { dockerSocket, head, isHttp }: TunnelOptions): Promise<void> {
  const docker = new Upstream({ allowHalfOpen: true });
  docker.on('error', () => {}); // `close` follows
  client.once('close', () => docker.destroy());
  await once(docker.connect(dockerSocket), 'connect');
  docker.write(head, 'latin1');
  client.pipe(docker);
  if (isHttp) await passHead(docker, client);
  passBody(docker, client);
}
