/** Authorities, servers and clients for the tests of requests inside TLS. */
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls';
import { loadSigning } from '../../cluster/index.ts';
import type { Slot } from '../../features/l7/index.ts';
import { ServerIssuer } from '../../features/secrets/index.ts';
import { CLIENT, CLIENT6, portOf, type ProxyRig, SERVER, SERVER6, Talk } from './requests-rig.ts';

export type InterceptedGroup = NonNullable<Slot['sites']>[number];
export type InterceptedName = InterceptedGroup['names'][number];

const DAY_MS = 86_400_000;

function lasting(days: number): { notBefore: Date; notAfter: Date } {
  return { notBefore: new Date(Date.now() - 9 * DAY_MS), notAfter: new Date(Date.now() + days * DAY_MS) };
}

export interface TestAuthority {
  root: string;
  /** Returns the PEM of a certificate and its key. */
  sign(name: string, days?: number): Promise<string>;
}

export async function createAuthority(name: string): Promise<TestAuthority> {
  const root = await (await loadSigning()).RootIssuer.createRoot(name, lasting(9));
  const issuer = new ServerIssuer(root);
  return {
    root: root.certificate,
    sign: async (subject, days = 1) => {
      const { certificate, key } = issuer.createPair(subject, lasting(days));
      return `${certificate}\n${key}`;
    },
  };
}

/** Clients trust the first, the proxy trusts the second. */
export const [weir, world] = [await createAuthority('weir'), await createAuthority('world')];

export async function resolved(name: string, addresses = [SERVER, SERVER6]): Promise<InterceptedName> {
  return { name, addresses, certificate: await weir.sign(name) };
}

/** Returns a slot that lets nothing else pass. By default, its sites have TLS to the server and no rules. */
export function siteSlot(
  number: number,
  ...sites: (Partial<InterceptedGroup> & Pick<InterceptedGroup, 'names'>)[]
): Slot {
  return {
    ...{ number, kind: 'tls', egress: { filter: { kind: 'tls', layers: [[]] }, isAudited: false } },
    sites: sites.map((site) => ({ headers: [], origin: {}, ...site })),
    intercepted: sites.flatMap(({ names }) => names.map(({ name }) => name)),
  };
}

export interface Seen {
  url: string;
  version: string;
  serverName: unknown;
  /** As `name: value`. */
  headers: string[];
}

/**
 * Starts a server that notes requests and answers "ok", for /held after the end of the request. For /stream it sends one
 * line, and one for each of the client.
 */
export async function serveTls(
  rig: ProxyRig,
  slot: number,
  { pem, protocols = ['h2', 'http/1.1'] }: { pem: string; protocols?: string[] },
): Promise<{ seen: Seen[]; server: https.Server }> {
  const seen: Seen[] = [];
  const listener = (request: http2.Http2ServerRequest, response: http2.Http2ServerResponse): void => {
    const { url, httpVersion: version, rawHeaders: raw, socket } = request;
    const headers = raw.flatMap((name, at) =>
      at % 2 === 0 ? [`${name.toLowerCase()}: ${raw[at + 1]}`] : [],
    );
    seen.push({
      url,
      version,
      headers,
      serverName: (socket as TLSSocket & { servername: unknown }).servername,
    });
    if (url === '/held') return void request.resume().on('end', () => response.end('ok'));
    if (url === '/sse') return void response.write('event: endpoint\n\n');
    if (url !== '/stream') return void response.writeHead(200, { 'content-length': 2 }).end('ok');
    response.setHeader('content-type', 'text/event-stream');
    response.write('first\n');
    request.pipe(response);
  };
  const options = { cert: pem, key: pem, allowHTTP1: protocols.length > 1 };
  const server = protocols.includes('h2')
    ? http2.createSecureServer(options, listener)
    : https.createServer(options, listener as never);
  return { seen, server: (await rig.serve(slot, server)) as https.Server };
}

export class Clients {
  readonly #sockets: TLSSocket[] = [];

  /** Rejects if the handshake fails. */
  async socket(
    slot: number,
    servername: string,
    options: ConnectionOptions = {},
    from = CLIENT,
  ): Promise<TLSSocket> {
    const place = { host: from === CLIENT6 ? SERVER6 : SERVER, port: portOf(slot), localAddress: from };
    const socket = connect({ ...place, servername, ca: weir.root, ...options });
    this.#sockets.push(socket.on('error', () => undefined));
    await once(socket, 'secureConnect');
    return socket;
  }

  async talk(...parameters: Parameters<Clients['socket']>): Promise<Talk> {
    return new Talk(await this.socket(...parameters));
  }

  /** Like `talk` with the option `session`, but offers that session in a handshake for `otherName`. */
  async resumeAs(otherName: string, ...parameters: Parameters<Clients['socket']>): Promise<Talk> {
    // Newer versions of Node.js silently drop the session of another name. So the name changes after they have accepted
    // the session, and before the hello is sent.
    const connected = this.socket(...parameters);
    (this.#sockets.at(-1) as TLSSocket & { setServername(name: string): void }).setServername(otherName);
    return new Talk(await connected);
  }

  async session(slot: number, name: string): Promise<http2.ClientHttp2Session> {
    const socket = await this.socket(slot, name, { ALPNProtocols: ['h2'] });
    return http2.connect(`https://${name}`, { createConnection: () => socket }).on('error', () => undefined);
  }

  close(): void {
    for (const socket of this.#sockets.splice(0)) socket.destroy();
  }
}

/** Returns the status of a request with HTTP/2, or 0 if it is reset. */
export function statusOf(
  session: http2.ClientHttp2Session,
  headers: http2.OutgoingHttpHeaders = {},
): Promise<number> {
  // A session that has had a GOAWAY takes no request.
  if (session.closed) return Promise.resolve(0);
  return new Promise((resolve) => {
    const stream = session.request(headers, { endStream: true }).resume();
    stream.on('response', (answer) => resolve(Number(answer[':status'])));
    stream.on('error', () => undefined).on('close', () => resolve(0));
  });
}
