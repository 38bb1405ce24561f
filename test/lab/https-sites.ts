/** A DNS server and HTTPS servers of the test's own process, with certificates of an authority of their own. */
import { createSocket } from 'node:dgram';
import { readFileSync } from 'node:fs';
import { createSecureServer, type SecureServerOptions } from 'node:http2';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { openServer } from '../../base/kernel/index.ts';
import { FLAG, TYPE } from '../packets/dns-message.ts';
import { ipBytes, words } from '../support/packet.ts';
import { run } from './run.ts';
import { inside, type Place } from './sockets.ts';

const HEADER = 12;
const AAAA = 28;

/** Paths of PEM files. */
export interface KeyPair {
  cert: string;
  key: string;
}

/** Creates a certificate for DNS names, or an authority if there is no `issuer`. */
export async function makeCertificate(folder: string, names: string[], issuer?: KeyPair): Promise<KeyPair> {
  const [cert, key] = ['crt', 'key'].map((end) => join(folder, `${names[0]}.${end}`)) as [string, string];
  const kind = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2'.split(' ');
  const extensions = [
    'basicConstraints=CA:FALSE',
    `subjectAltName=${names.map((name) => `DNS:${name}`).join()}`,
  ];
  const signed = issuer && [
    '-CA',
    issuer.cert,
    '-CAkey',
    issuer.key,
    ...extensions.flatMap((each) => ['-addext', each]),
  ];
  await run([
    'openssl',
    ...kind,
    '-subj',
    `/CN=${names[0]}`,
    '-out',
    cert,
    '-keyout',
    key,
    ...(signed ?? []),
  ]);
  return { cert, key };
}

/** Answers queries over UDP with the addresses that `addressesOf` returns for a name. */
export function serveNames(
  place: Place,
  server: string,
  addressesOf: (name: string) => string[],
): Disposable {
  const socket = createSocket('udp4').bind({ fd: inside(place, () => openServer(server, 53, 'UDP')) });
  socket.on('message', (query, { address, port }) => {
    const labels: string[] = [];
    let at = HEADER;
    for (; query[at] !== 0; at += 1 + query.readUInt8(at))
      labels.push(query.toString('latin1', at + 1, at + 1 + query.readUInt8(at)));
    const type = query.readUInt16BE(at + 1);
    const records = addressesOf(labels.join('.').toLowerCase())
      .filter((each) => type === (each.includes(':') ? AAAA : TYPE.A))
      .map((each) => ipBytes(each))
      .map((bytes) => Buffer.concat([words(0xc00c, type, 1, 0, 300, bytes.length), bytes]));
    const header = words(
      query.readUInt16BE(),
      FLAG.response | FLAG.recursion | 0x80,
      1,
      records.length,
      0,
      0,
    );
    socket.send(Buffer.concat([header, query.subarray(HEADER, at + 5), ...records]), port, address);
  });
  return { [Symbol.dispose]: () => void socket.close() };
}

export interface SeenRequest {
  /** Method, host and path, as in `GET api.example/a`. */
  line: string;
  headers: Record<string, string | string[] | undefined>;
  /** Common name of the client's certificate. */
  client: string | undefined;
  isResumed: boolean;
}

/** Answers each request in HTTP/1.1 or HTTP/2 with `ok`. */
export class HttpsServer implements Disposable {
  readonly seen: SeenRequest[] = [];
  readonly #open = new Set<{ close(): unknown } | Socket>();

  constructor(place: Place, port: number, { cert, key }: KeyPair, options: SecureServerOptions = {}) {
    const all = {
      cert: readFileSync(cert),
      key: readFileSync(key),
      allowHTTP1: true,
      keepAliveTimeout: 0,
      ...options,
    };
    for (const address of ['0.0.0.0', '::']) {
      const server = createSecureServer(all, ({ method, headers, url, socket }, answer) => {
        const client = (socket as TLSSocket).getPeerCertificate().subject?.CN as string | undefined;
        const line = `${method} ${headers.host ?? headers[':authority']}${url}`;
        this.seen.push({ line, headers, client, isResumed: (socket as TLSSocket).isSessionReused() });
        answer.end('ok');
      });
      server.on('connection', (socket: Socket) => this.#open.add(socket));
      this.#open.add(server.listen({ fd: inside(place, () => openServer(address, port, 'TCP')) }));
    }
  }

  /** Returns the last request, and forgets all. */
  take(): SeenRequest | undefined {
    return this.seen.splice(0).at(-1);
  }

  [Symbol.dispose](): void {
    for (const each of this.#open)
      if ('close' in each) each.close();
      else each.destroy();
  }
}
