/**
 * Runs `weir mesh connect TOKEN`, which connects this cluster with the cluster that has printed the token, so that
 * their containers reach each other. This file checks for conflicting names and ranges, and opens a TLS connection (a
 * "link") to one of the hosts that the token lists. It sends this cluster's name and range, gets a shared secret, and
 * stores the other cluster as a "peer". joining.ts has the other cluster's side of this exchange.
 */
import { HostError, UserError } from '../../base/core/index.ts';
import { tokenExpiry, MESH_KEYS, type MeshMember, type MeshPeer, Link } from '../../cluster/index.ts';
import { checkHosts, requireDistinct } from './admission.ts';
import { nextIndex } from './indexes.ts';
import {
  secretFingerprint,
  type Hello,
  JOIN_MS,
  JOIN_VERSION,
  type JoiningOptions,
  REFUSALS,
} from './joining.ts';
import { dial, type DialFailure } from './link.ts';
import { messageFields, isSameMember, parseAddresses } from './member.ts';
import type { Registered } from './registry.ts';
import type { Token } from './token.ts';

/** The number of characters that are kept of a text from the other cluster. */
const MAX_TEXT = 400;
/** Matches a shared secret: at least 32 bytes in base64url. */
const SECRET = /^[\w-]{43,128}$/;
/**
 * The text for each way in which a connection to a host of the token can fail. `rejected` means that the host does not
 * accept the token. Its text is shown only if the address belongs to a host of this cluster; any other rejection is
 * reported as TOKEN_INVALID.
 */
const FAILURES: Record<DialFailure, string> = {
  refused: 'refuses the connection',
  blocked: 'does not answer',
  rejected: 'is a host of this cluster',
};

export interface ConnectOptions extends JoiningOptions {
  /** The TCP port of the other cluster's hosts. */
  port: number;
}

export interface Connected {
  /** False if the clusters were connected before. */
  isNew: boolean;
  /** Hosts of this cluster that did not answer the check. */
  unchecked: string[];
}

/** Connects with the cluster of a token. Call it inside `Registry.locked`. If it rejects, neither cluster has a new peer. */
export async function connect(
  options: ConnectOptions,
  token: Token,
  registered: Registered & { self: MeshMember },
): Promise<Connected> {
  const { self, peers } = registered;
  if (options.settings.get(MESH_KEYS.tokens + token.id) !== undefined)
    throw new UserError('TOKEN_INVALID', `this token is from this cluster, ${self.name}`, {
      hint: 'run `weir mesh connect` with it on a host of the other cluster',
    });
  const addresses = parseAddresses(options.addresses());
  const hello: Hello = { version: JOIN_VERSION, name: self.name, cidr: self.cidr, addresses };
  const known = peers.find((peer) => isSameMember(peer, token));
  if (known !== undefined && (await mayBeConnected(options, token, hello, known)))
    return { isNew: false, unchecked: [] };
  requireDistinct(token, self, peers);
  // The result is unused: the call throws MESH_FULL before the other cluster is contacted.
  nextIndex(registered);
  const unchecked = await checkHosts(options.hosts, { self, peer: { name: token.name, cidr: token.cidr } });
  await exchange(await reach(options, token), hello, async (answer, link) => {
    await options.registry.addPeer(readPeer(answer, token, link), registered);
    link.send({ isStored: true });
  });
  return { isNew: true, unchecked };
}

/**
 * Checks whether a connection that this cluster has stored still exists in the token's cluster. Returns false if that
 * cluster lacks the shared secret: it has disconnected, or is another cluster with the same name. Returns true if it
 * has the secret, or does not answer. If it has the secret, the token's addresses are stored too, because its hosts may
 * have moved.
 */
async function mayBeConnected(
  options: ConnectOptions,
  token: Token,
  hello: Hello,
  known: MeshPeer,
): Promise<boolean> {
  const question = { ...hello, known: secretFingerprint(known.secret) };
  const answered = await reach(options, token)
    .then((link) =>
      exchange(link, question, async (answer) => ({
        isKnown: messageFields(answer)['isKnown'],
        address: link.address,
      })),
    )
    .catch(() => undefined); // A failure is ignored here, because the state of the connection shows it.
  if (answered?.isKnown === true)
    await options.registry.setAddresses(known, parseAddresses([answered.address, ...token.addresses]));
  return answered?.isKnown !== false;
}

/** Sends `hello`, and calls `use` with the answer, which is undefined if the link breaks. Closes the link. */
async function exchange<T>(
  link: Link,
  hello: Hello,
  use: (answer: unknown, link: Link) => Promise<T>,
): Promise<T> {
  const deadline = setTimeout(() => link.close(), JOIN_MS);
  const messages = link.messages(JOIN_MS);
  try {
    link.send(hello);
    return await use((await messages.next().catch(() => undefined))?.value, link);
  } finally {
    clearTimeout(deadline);
    link.end();
    messages.next().catch(() => {}); // reading the end stops the timer of the messages
  }
}

/** Returns a link to the first host that accepts the token. */
async function reach(options: ConnectOptions, token: Token): Promise<Link> {
  const { port } = options;
  const attempts = token.addresses.map((address) =>
    dial({ address, port }, { kind: 'token', name: token.id }, token.secret),
  );
  const links = attempts.map(async (attempt) => {
    const result = await attempt;
    if (result instanceof Link) return result;
    throw new Error(result);
  });
  const first = await Promise.any(links).catch(() => undefined);
  for (const link of links) link.then((each) => each === first || each.close()).catch(() => {});
  if (first !== undefined) return first;
  const failures = (await Promise.all(attempts)).filter((result) => typeof result === 'string');
  throw unreachableError(options, token, failures);
}

/**
 * Returns the error for a token whose hosts all failed. The other cluster decides whether a token has expired, so this
 * host's clock is used only to explain the failure.
 */
function unreachableError(
  options: ConnectOptions,
  { name, addresses, expires }: Token,
  failures: DialFailure[],
): Error {
  const expired = tokenExpiry(expires, 'this host');
  const own = options.addresses();
  if (addresses.some((address, at) => failures[at] === 'rejected' && !own.includes(address)))
    return new UserError(
      'TOKEN_INVALID',
      `cluster ${name} does not accept the token${expired ? `: ${expired}` : ''}`,
      {
        hint: 'run `weir mesh token` there for a new one; if this one is new, correct the clocks of the hosts there',
      },
    );
  const reasons = failures.map((failure, at) => `${addresses[at]} ${FAILURES[failure]}`).join(', ');
  return new HostError(
    'MESH_UNREACHABLE',
    `cannot reach cluster ${name} on TCP port ${options.port}: ${reasons}${expired ? `; and ${expired}` : ''}`,
    {
      hint: 'open the port there, and set mesh-address on hosts behind NAT; or run `weir mesh token` here and connect there, since one direction is enough',
    },
  );
}

/**
 * Returns the new peer from the other cluster's answer. Throws that cluster's refusal, if the answer is one.
 * @error MESH_REFUSED During `weir mesh connect`, a host of the other cluster has accepted the token, but has then
 * failed or sent no valid answer. Usually the etcd of that cluster does not answer. See `weir status` and the agent's
 * log on that host, and try again.
 */
function readPeer(answer: unknown, token: Token, link: Link): Omit<MeshPeer, 'index'> {
  const { name, cidr } = token;
  const { refusal, secret, addresses, ...member } = messageFields(answer);
  if (refusal !== undefined) throw refusalError(name, refusal);
  if (
    member['name'] !== name ||
    member['cidr'] !== cidr ||
    typeof secret !== 'string' ||
    !SECRET.test(secret)
  )
    throw new HostError('MESH_REFUSED', `host ${link.address} of cluster ${name} has sent no valid answer`, {
      hint: 'see `weir status` and the log there, then try again',
    });
  return { name, cidr, secret, addresses: parseAddresses([link.address, ...parseAddresses(addresses)]) };
}

function refusalError(name: string, refusal: unknown): UserError {
  const { code, message, hint } = messageFields(refusal);
  const text = (value: unknown): string => (typeof value === 'string' ? value.slice(0, MAX_TEXT) : '');
  return new UserError(
    REFUSALS.includes(code) ? text(code) : 'MESH_REFUSED',
    `cluster ${name} refuses: ${text(message)}`,
    text(hint) === '' ? {} : { hint: text(hint) },
  );
}
