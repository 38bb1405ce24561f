/**
 * The client and the server behind `weir cluster join TOKEN`, with which a new host gets the certificate that it needs
 * for the cluster's etcd. The token contains a secret and the fingerprint of the cluster's certificate authority (CA).
 * The new host fetches the CA's certificate and compares it with that fingerprint. Then it sends the secret with a
 * certificate signing request.
 *
 * The server speaks HTTPS on every host of a cluster that weir manages. It also checks network paths (/check), renews
 * expired certificates (/extend), and reports revoked ones (/revoked), because a host that etcd refuses cannot use the
 * shared store.
 */
import { constants } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { createServer, request } from 'node:https';
import type { RequestOptions, Server } from 'node:https';
import { connect } from 'node:net';
import type { Express, NextFunction, Request, Response } from 'express';
import { describeError, HostError, monotonicClock, UserError } from '../../base/core/index.ts';
import type { Log } from '../../base/core/index.ts';
import type { KeyPair } from '../certificates/authority.ts';
import { remoteAddress } from '../link.ts';
import { certificateFingerprint } from './token.ts';

export const JOIN_PORT = 2481;
const MAX_BODY = 16_384;
const CONNECT_MS = 5_000;
/** The time for a whole request. Between distant hosts, it has to cover TLS and several requests to etcd. */
const ANSWER_MS = 15_000;
/** Any machine on the network can connect to the server. This limit protects the agent's file descriptors and memory. */
const MAX_CONNECTIONS = 100;
/** Minimum time between two warnings about refused hosts. */
const WARNING_MS = 10_000;

/** The message of a host that cannot answer at present, as while etcd elects a leader. */
export const BUSY = 'try again later';
const POST = { method: 'POST', headers: { 'content-type': 'application/json' } };

/**
 * TLS options that keep the packets of the handshake below 1,280 bytes. If the path drops large packets, the request to
 * /check then still gets through, and can report that problem.
 */
const SMALL_HANDSHAKE = { ecdhCurve: 'X25519:P-256', secureOptions: constants.SSL_OP_NO_TICKET };

export interface JoinRequest {
  secret: string;
  name: string;
  address: string;
  /** Certificate signing request. */
  request: string;
  /** Whether a dead host with this name or address may be evicted. */
  replaces?: boolean;
  /** Whether the host asks by itself, after an eviction. */
  isReturn?: boolean;
  /** Whether it joins as temporary. */
  isTemporary?: boolean;
}

export interface Admission {
  certificate: string;
  /** URLs of the members of etcd. */
  urls: string[];
  /** Whether the cluster encrypts packets of containers. */
  isEncrypted?: boolean;
}

export interface JoinServerOptions {
  /** This host's certificate and private key. */
  pair: KeyPair;
  authority: string;
  /** Rejects with UserError if the host may not join. */
  admit: (request: JoinRequest, source: string) => Promise<Admission>;
  /**
   * Checks the network path to a host that wants to join, whose request has come from `source`. Rejects with UserError if
   * its token is not valid.
   */
  check?: (request: unknown, source: string) => Promise<unknown>;
  /**
   * Returns a host's certificate with a new expiry date. Rejects with UserError if the host does not belong to the
   * cluster.
   */
  extend?: (certificate: string) => Promise<string>;
  /** Opens etcd to a host with the new address `source`. Rejects with UserError unless it proves its membership. */
  visit?: (proof: unknown, source: string) => Promise<void>;
  /** Whether the certificate with a serial number was revoked. */
  isRevoked: (serial: string) => Promise<boolean>;
  log: Log;
  port?: number;
}

/** Starts the server that admits new hosts. Rejects if its port is in use. */
export async function serveJoins(options: JoinServerOptions): Promise<Server> {
  const { pair, log, port = JOIN_PORT } = options;
  const limits = {
    handshakeTimeout: ANSWER_MS,
    headersTimeout: ANSWER_MS,
    requestTimeout: ANSWER_MS,
    connectionsCheckingInterval: 1_000,
  };
  const server = createServer(
    { key: pair.key, cert: pair.certificate, ...limits, ...SMALL_HANDSHAKE },
    await joinHandler(options),
  );
  server.maxConnections = MAX_CONNECTIONS;
  server.listen(port);
  await once(server, 'listening');
  server.on('error', (error) => log.warn('cannot accept a connection', { reason: describeError(error) }));
  return server;
}

async function joinHandler(options: JoinServerOptions): Promise<Express> {
  const { authority, admit, check, extend, isRevoked, log } = options;
  const { default: express } = await import('express');
  const app = express().disable('x-powered-by');
  app.get('/authority', (_request, response) => void response.type('text').send(authority));
  app.get('/revoked/:serial', async (request, response) => {
    try {
      response.json(await isRevoked(request.params.serial));
    } catch {
      response.status(503).json({ message: BUSY });
    }
  });
  const warn = limitedWarning(log);
  const refuse = (request: Request, response: Response, error: unknown): void => {
    warn(request.socket.remoteAddress ?? '', error);
    const isRefusal = error instanceof UserError;
    const isPending = isRefusal && error.code === 'JOIN_PENDING';
    response
      .status(isRefusal ? 403 : 503)
      .json({ message: isRefusal ? error.message : BUSY, ...(isPending && { isPending }) });
  };
  const join = async (request: Request, response: Response): Promise<void> => {
    const body = (request.body ?? {}) as Partial<JoinRequest>;
    const fields = [body.secret, body.name, body.address, body.request];
    try {
      if (!fields.every((field) => typeof field === 'string'))
        throw new UserError('JOIN_REFUSED', 'a field is missing');
      response.json(await admit(body as JoinRequest, remoteAddress(request.socket)));
      log.info('a host has joined', { name: body.name!, address: body.address! });
    } catch (error) {
      refuse(request, response, error);
    }
  };
  app.post('/join', express.json({ limit: MAX_BODY }), join);
  const post = (path: string, answer: (body: unknown, source: string) => Promise<unknown>): void => {
    app.post(path, express.json({ limit: MAX_BODY }), (request, response) =>
      answer(request.body, remoteAddress(request.socket)).then(
        (result) => void response.json(result),
        (error: unknown) => refuse(request, response, error),
      ),
    );
  };
  if (check !== undefined) post('/check', check);
  if (options.visit !== undefined) post('/visit', options.visit);
  if (extend !== undefined)
    post('/extend', async (body) => extend((body as { certificate: string }).certificate));
  // Without this handler, Express would respond with a stack trace and log it.
  app.use((_error: unknown, _request: Request, response: Response, _next: NextFunction) => {
    response.status(400).json({ message: 'the request is not valid' });
  });
  return app;
}

/** Returns a function that logs refused hosts, but not each request of an attacker. */
function limitedWarning(log: Log): (address: string, error: unknown) => void {
  let next = 0;
  return (address, error) => {
    const now = monotonicClock.now();
    if (now < next) return;
    next = now + WARNING_MS;
    log.warn('refused a host', { address, reason: describeError(error) });
  };
}

/**
 * Returns the certificate of the cluster's authority from a host. Rejects if the host does not answer, or if the
 * fingerprint is another one.
 * @error FOREIGN_CLUSTER `weir cluster join` has reached a host that does not belong to the cluster of the token. For
 * example, the cluster was created again or recovered after the token was made. Run `weir cluster token` for a new one.
 */
export async function fetchAuthority(host: string, fingerprint: string): Promise<string> {
  const authority = await call(host, { path: '/authority', rejectUnauthorized: false });
  if (certificateFingerprint(authority) !== fingerprint)
    throw new HostError('FOREIGN_CLUSTER', `${host} belongs to another cluster than the token`);
  // Any machine can have a copy of the CA's certificate. This second request verifies that the CA has signed the host's own.
  await call(host, { path: '/authority', ca: authority });
  return authority;
}

/** Returns the source address with which this host connects to another one. */
export async function sourceTo(host: string): Promise<string> {
  const socket = connect({ ...parseHost(host), signal: AbortSignal.timeout(CONNECT_MS) });
  try {
    await once(socket, 'connect');
    return socket.localAddress!;
  } finally {
    socket.destroy();
  }
}

/**
 * Returns whether a host presents another CA than this one. Any machine could do that, so it is only a hint for the
 * user.
 */
export async function isInOtherCluster(host: string, authority: string): Promise<boolean> {
  const other = await call(host, { path: '/authority', rejectUnauthorized: false }).catch(() => authority);
  return other !== authority;
}

/** Requests that a host checks the network path to this one. */
export async function requestCheck(host: string, authority: string, wanted: object): Promise<unknown> {
  const options = { path: '/check', ca: authority, ...POST };
  return JSON.parse(await call(host, options, JSON.stringify(wanted)));
}

export async function requestAdmission(
  host: string,
  authority: string,
  wanted: JoinRequest,
): Promise<Admission> {
  const options = { path: '/join', ca: authority, ...POST };
  return JSON.parse(await call(host, options, JSON.stringify(wanted))) as Admission;
}

/** Requests the renewal of an expired certificate from another host. */
export async function requestExtension(
  host: string,
  authority: string,
  certificate: string,
): Promise<string> {
  const options = { path: '/extend', ca: authority, ...POST };
  return String(JSON.parse(await call(host, options, JSON.stringify({ certificate }))));
}

/** Requests from the host at `address` that the members of etcd admit this host's present address (visitors.ts). */
export async function requestVisit(address: string, authority: string, proof: object): Promise<void> {
  await call(joinHost(address), { path: '/visit', ca: authority, ...POST }, JSON.stringify(proof));
}

/** Returns whether a certificate was revoked, as reported by a host. This request needs no client certificate. */
export async function fetchRevocation(host: string, authority: string, serial: string): Promise<boolean> {
  const path = `/revoked/${serial}`;
  return JSON.parse(await call(host, { path, ca: authority })) === true;
}

/** Returns "ADDRESS:PORT" of the server that admits hosts. */
export function joinHost(address: string): string {
  return `${address.includes(':') ? `[${address}]` : address}:${JOIN_PORT}`;
}

/** Splits "HOST" or "HOST:PORT". */
export function parseHost(host: string): { host: string; port: number } {
  const { hostname, port } = new URL(`https://${host}`);
  return { host: hostname.replace(/^\[|\]$/g, ''), port: port === '' ? JOIN_PORT : Number(port) };
}

/** Sends one HTTPS request to a join server, and returns the body. Rejects on timeout, and unless the status is 200. */
async function call(host: string, options: RequestOptions, body?: string): Promise<string> {
  const outgoing = request({
    ...parseHost(host),
    agent: false,
    // The name is not checked: the CA signs only hosts of the cluster, and they may be reached by any name or address.
    checkServerIdentity: () => undefined,
    ...SMALL_HANDSHAKE,
    ...options,
  });
  const failAfter = (ms: number, hint = ''): NodeJS.Timeout =>
    setTimeout(() => outgoing.destroy(new Error(`no complete answer within ${ms / 1000} s${hint}`)), ms);
  let timer = failAfter(CONNECT_MS);
  outgoing.once('socket', (socket) =>
    socket.once('connect', () => {
      clearTimeout(timer);
      timer = failAfter(ANSWER_MS, ', although it accepts connections: check the MTU');
    }),
  );
  try {
    outgoing.end(body);
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      outgoing.once('response', resolve).on('error', reject),
    );
    return bodyOrThrow(host, response.statusCode, await read(response));
  } finally {
    clearTimeout(timer);
  }
}

/** Reads a response. The host may be an attacker, so the length is limited. */
async function read(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += String(chunk);
    if (text.length > MAX_BODY) throw new Error('the answer is too long');
  }
  return text;
}

function bodyOrThrow(host: string, status: number | undefined, text: string): string {
  if (status === 200) return text;
  if (status === 404) throw new Error(`${host} does not know the request`);
  const { message = `status ${status}`, isPending } = JSON.parse(text) as {
    message?: string;
    isPending?: true;
  };
  if (isPending) throw new UserError('JOIN_PENDING', `${host} does not admit this host yet: ${message}`);
  throw new UserError('JOIN_REFUSED', `${host} refuses this host: ${message}`);
}
