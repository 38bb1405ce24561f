/**
 * Tells the host firewall which machines need etcd's client port, although they are not known as hosts of the cluster.
 * A host becomes known by its record in etcd, so it is such a "visitor" whenever it has to write or outlives that record:
 *
 * - A new host, after its admission. The host that admits it announces its address in the shared store.
 * - A host whose address has changed. It proves its membership to the join server of any host, which announces it.
 * - A host that leaves, for the steps that follow the removal of its record.
 */
import { sign, verify, X509Certificate } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { Listeners, tryAddress, UserError } from '../../base/core/index.ts';
import type { Entry, Store, Watch } from '../../base/kvstore/index.ts';
import type { KeyPair } from '../certificates/authority.ts';
import { isRevoked } from '../certificates/revocations.ts';

/** The key prefix of announcements. An address follows, and the value is the time at which the visit ends. */
const VISITORS = 'trust/visitors/';
/** The duration of a visit. It is long, because the clocks of hosts differ, and a join on a busy machine is slow. */
const VISIT_MS = 3_600_000;
/** The time for which a host keeps its access after its record was removed. */
const LEAVE_MS = 60_000;
/** The text that a host signs. The proof needs no nonce, because it is sent only to servers with a certificate of the CA. */
const PROOF_TEXT = Buffer.from('weir: this host needs etcd');

export interface MembershipProof {
  certificate: string;
  /** The signature of `PROOF_TEXT` in Base64. A certificate alone proves nothing, because each join server shows its own. */
  signature: string;
}

/** The part of a host's record that matters here. */
interface HostRecord {
  address?: string;
  addresses?: string[];
}

/** Opens etcd's client port on all members to these addresses, and removes the announcements that have ended. */
export async function announceVisitors(store: Store, addresses: readonly string[]): Promise<void> {
  const now = Date.now();
  for (const { key, value } of await store.list(VISITORS)) if (Number(value) <= now) await store.delete(key);
  for (const address of new Set(addresses.flatMap((each) => tryAddress(each) ?? [])))
    await store.put(VISITORS + address, now + VISIT_MS);
}

export function proveMembership({ certificate, key }: KeyPair): MembershipProof {
  return { certificate, signature: sign('sha256', PROOF_TEXT, key).toString('base64') };
}

/** Announces `source` as a visitor. Rejects with UserError JOIN_REFUSED unless the proof is that of a host of the cluster. */
export async function acceptVisitor(
  store: Store,
  authority: string,
  { proof, source }: { proof: unknown; source: string },
): Promise<void> {
  const serial = provenSerial(proof as MembershipProof, authority);
  if (serial === undefined || (await isRevoked(store, serial)))
    throw new UserError('JOIN_REFUSED', 'the request is not from a host of the cluster');
  await announceVisitors(store, [source]);
}

/** Returns the serial number of a proof's certificate; undefined if the proof is malformed or wrong. */
function provenSerial(proof: MembershipProof, authority: string): string | undefined {
  try {
    const certificate = new X509Certificate(proof.certificate);
    const isProven =
      certificate.verify(new X509Certificate(authority).publicKey) &&
      verify('sha256', PROOF_TEXT, certificate.publicKey, Buffer.from(proof.signature, 'base64'));
    return isProven ? certificate.serialNumber : undefined;
  } catch {
    return undefined;
  }
}

/** Follows the visitors of a cluster. */
export class Visitors {
  /** Called when `current` has changed. */
  readonly onChange = new Listeners();
  /** The addresses of the visitors. */
  current: readonly string[] = [];
  /** The time at which the visit of each address ends. */
  readonly #ends = new Map<string, number>();
  readonly #hosts = new Map<string, HostRecord>();
  readonly #watches: Watch[];

  /** `hostsPrefix` is the key prefix of the hosts' records. */
  constructor(store: Store, hostsPrefix: string) {
    const visit = ({ key, value }: Entry): unknown =>
      this.#ends.set(key.slice(VISITORS.length), Number(value));
    const setHost = ({ key, value }: Entry): unknown => this.#hosts.set(key, value ?? {});
    this.#watches = [
      store.watch(VISITORS, (event) => {
        if (event.type === 'put') visit(event.entry);
        else if (event.type === 'resync') event.entries.forEach(visit);
        this.update();
      }),
      store.watch(hostsPrefix, (event) => {
        if (event.type === 'put') setHost(event.entry);
        else if (event.type === 'delete') this.#removeHost(event.key);
        else {
          this.#hosts.clear();
          event.entries.forEach(setHost);
        }
        this.update();
      }),
    ];
  }

  /** Ends the visits whose time is over. Call it regularly. */
  update(): void {
    for (const [address, end] of this.#ends) if (end <= Date.now()) this.#ends.delete(address);
    const known = new Set([...this.#hosts.values()].flatMap(hostAddresses));
    const next = [...this.#ends.keys()].filter((address) => !known.has(address)).toSorted();
    if (isDeepStrictEqual(next, this.current)) return;
    this.current = next;
    this.onChange.emit();
  }

  close(): void {
    for (const watch of this.#watches) watch.close();
  }

  #removeHost(key: string): void {
    for (const address of hostAddresses(this.#hosts.get(key) ?? {}))
      this.#ends.set(address, Date.now() + LEAVE_MS);
    this.#hosts.delete(key);
  }
}

function hostAddresses({ address = '', addresses = [] }: HostRecord): string[] {
  return [address, ...addresses].flatMap((each) => tryAddress(each) ?? []);
}
