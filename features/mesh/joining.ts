/**
 * Handles a host of another cluster on which the user runs `weir mesh connect` with a token of this cluster. That host
 * is the "caller" (connect.ts). If the token is valid and names and ranges do not conflict, each cluster stores the
 * other as a "peer", so that their containers can reach each other. A "link" is a TLS connection between two agents.
 *
 * The caller sends a `Hello`. This side stores the caller's cluster as a peer and sends a `Welcome`, or it sends a
 * `Refusal`. It keeps the peer only if the caller then confirms that it has stored this cluster too. The `Welcome` has
 * a new secret, with which the two clusters authenticate all later links.
 */
import { createHash } from 'node:crypto';
import { describeError, type Log, UserError, WeirError } from '../../base/core/index.ts';
import { MESH_KEYS, type MeshMember, type MeshSettings, type Link } from '../../cluster/index.ts';
import { checkHosts, type OwnHosts, requireDistinct } from './admission.ts';
import { messageFields, parseAddresses, parseMember } from './member.ts';
import { newSecret, type Registered, type Registry, validToken } from './registry.ts';

export const JOIN_VERSION = 1;
/** The time limit for the whole exchange, so that a slow caller cannot keep the lock. */
export const JOIN_MS = 30_000;
/**
 * The times to wait for the lock that lets only one `weir mesh` command run in this cluster (`Registry.locked`). If two
 * clusters connect to each other at once, each holds its own lock. They wait for different times, so one gives up first
 * and the other succeeds.
 */
const [SHORT_WAIT_MS, LONG_WAIT_MS] = [8_000, 16_000];
/** The number of callers that are served at once. Further links are closed. */
const MAX_CALLERS = 16;
/** The error codes that are passed on to the caller. Other errors may name internals, such as the members of etcd. */
export const REFUSALS: readonly unknown[] = [
  'HOST_OUTDATED',
  'MESH_BUSY',
  'MESH_FULL',
  'MESH_NAME',
  'MESH_OVERLAP',
  'MESH_RANGE',
  'NO_WIREGUARD',
  'TOKEN_INVALID',
];

export interface Hello extends MeshMember {
  version: number;
  addresses: string[];
  /**
   * Fingerprint of the secret, if the caller has this cluster as a peer already. This side then only answers whether it
   * has the same secret, and stores nothing.
   */
  known?: string;
}

interface Welcome extends MeshMember {
  addresses: string[];
  secret: string;
}

interface Refusal {
  code: string;
  message: string;
  hint?: string | undefined;
}

export interface JoiningOptions {
  settings: MeshSettings;
  registry: Registry;
  hosts: OwnHosts;
  /** Returns the addresses at which other clusters reach the hosts of this one. */
  addresses: () => string[];
  log: Log;
}

/** Returns a hash with which two clusters can compare their shared secret without sending it. */
export function secretFingerprint(secret: string): string {
  return createHash('sha256').update(`weir mesh pair ${secret}`).digest('hex');
}

function toRefusal(error: unknown): Refusal {
  if (error instanceof WeirError && REFUSALS.includes(error.code))
    return { code: error.code, message: error.message, hint: error.hint };
  return {
    code: 'MESH_REFUSED',
    message: 'its agent has failed',
    hint: 'see `weir status` and the log there',
  };
}

export class Joining {
  readonly #options: JoiningOptions;
  #callers = 0;

  constructor(options: JoiningOptions) {
    this.#options = options;
  }

  /** Returns the secret of a token, unless it is unknown or has expired. */
  secretOf(id: string): string | undefined {
    return validToken(this.#options.settings.get(MESH_KEYS.tokens + id))?.secret;
  }

  /** Serves a caller that has the secret of a token, and closes the link. Never rejects. `id` is the ID of that token. */
  async accept(id: string, link: Link): Promise<void> {
    const deadline = setTimeout(() => link.close(), JOIN_MS);
    const messages = link.messages(JOIN_MS);
    const next = async (): Promise<unknown> => (await messages.next().catch(() => undefined))?.value;
    try {
      // A link may close without a message, because a caller opens links to several hosts and uses only one.
      const hello = ++this.#callers > MAX_CALLERS ? undefined : await next();
      if (hello !== undefined) await this.#serve(id, link, hello, next);
    } catch (error) {
      const reason = describeError(error);
      this.#options.log.warn('refused to connect with a cluster', { address: link.address, reason });
      link.send({ refusal: toRefusal(error) });
    } finally {
      this.#callers--;
      clearTimeout(deadline);
      link.end();
      void next(); // reading the end stops the timer of the messages
    }
  }

  async #serve(id: string, link: Link, hello: unknown, next: () => Promise<unknown>): Promise<void> {
    const { registry, settings } = this.#options;
    const { version, known, addresses: announced } = messageFields(hello);
    /**
     * @error HOST_OUTDATED The change needs something that the version of weir on another host lacks. Upgrade weir on that
     * host, and repeat the command.
     */
    if (version !== JOIN_VERSION)
      throw new UserError('HOST_OUTDATED', 'the clusters have versions of weir that cannot connect', {
        hint: 'use the same version in both',
      });
    const peer = parseMember(hello);
    if (known !== undefined) {
      const secret = settings.peers.get(peer.name)?.secret;
      return link.send({ isKnown: secret !== undefined && secretFingerprint(secret) === known });
    }
    const waitMs = peer.name < (settings.self?.name ?? '') ? LONG_WAIT_MS : SHORT_WAIT_MS;
    await registry.locked(waitMs, async (registered) => {
      const welcome = await this.#welcome(id, peer, registered);
      const addresses = parseAddresses([...parseAddresses(announced), link.address]);
      const record = { ...peer, secret: welcome.secret, addresses };
      await registry.addPeer(record, registered);
      link.send(welcome);
      if (messageFields(await next())['isStored'] !== true) await registry.removePeer(record);
    });
  }

  /** Checks the token and the new peer, and returns the answer with a new shared secret. Throws if the peer is refused. */
  async #welcome(id: string, peer: MeshMember, { self, peers }: Registered): Promise<Welcome> {
    const { registry, hosts, addresses } = this.#options;
    if (self === undefined || !(await registry.validTokens()).includes(id))
      throw new UserError('TOKEN_INVALID', 'the token is not valid any more', {
        hint: 'run `weir mesh token` there for a new one; if this one is new, correct the clocks of the hosts there',
      });
    requireDistinct(peer, self, peers);
    await checkHosts(hosts, { self, peer });
    return { name: self.name, cidr: self.cidr, addresses: parseAddresses(addresses()), secret: newSecret() };
  }
}
