/**
 * Does this host's part of `weir cluster init`, `join` and `leave`. In such a "managed" cluster, weir itself runs etcd
 * and issues the certificates for it, so the user need not operate either. This file writes the files in the folder
 * `cluster` of the state folder, renews this host's certificate, and starts or stops the local etcd. The agent restarts
 * after each of the three commands, which are in features/multi-host/cluster/commands.ts.
 *
 * Every host of the cluster has a `Membership`: its name and address, and the URLs of etcd. Only the hosts that run an
 * etcd server are "members of etcd". The "authority" is the cluster's certificate authority.
 *
 * A join takes three calls: `find` locates a host of the cluster, `apply` gets a certificate from that host, and
 * `enter` stores the result.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type Comparison,
  HostError,
  KeyedLock,
  Listeners,
  type Log,
  UserError,
  writeDurably,
} from '../../base/core/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import type { KeyPair } from '../certificates/authority.ts';
import { loadSigning } from '../certificates/load.ts';
import { authorityIn } from './admission.ts';
import { CLIENT_PORT, EtcdProcess, etcdUrl, PEER_PORT } from './etcd-process.ts';
import { versionRemedy } from './etcd-version.ts';
import type { Found, Hints } from './find-host.ts';
import { fetchRevocation, JOIN_PORT, requestAdmission } from './join-protocol.ts';
import {
  CERTIFICATE_FILES,
  type Membership,
  MembershipFolder,
  type AdvertisedAddress,
  REVOKED_FILE,
} from './membership.ts';
import { certificateFingerprint, decodeToken, type Token } from './token.ts';

export interface ManagedClusterOptions {
  stateDir: string;
  /** Name with which this host creates or joins a cluster. */
  node: string;
  log: Log;
}

/** What a host stores after a cluster has admitted it. */
export interface Admitted {
  membership: Membership;
  /** Its certificates and key, as PEM texts. */
  files: Record<keyof typeof CERTIFICATE_FILES, string>;
  /** Whether the cluster encrypts packets of containers. */
  isEncrypted?: boolean;
}

/** A host that was found with a token, and that can admit this one. */
export type Contact = Found & { token: Token };

/** Loaded only when needed, because it would slow down every start. */
const discovery = async () => import('../discovery/discovery.ts');

/** A certificate is renewed when it has less than this time left. */
const RENEWAL_MS = 120 * 86_400_000;
/** The time within which etcd exits if it cannot start. */
const FAILURE_MS = 500;
/** The time for which an address stays in `visitors`. */
const VISIT_MS = 30_000;

export class ManagedCluster {
  readonly folder: MembershipFolder;
  /** Called after this host has become a member of etcd or ceased to be one, and after `visitors` has changed. */
  readonly onChange = new Listeners();
  /** The addresses that the host firewall admits for now, because a path check with them is running before a join. */
  readonly visitors: string[] = [];
  /**
   * Set while this host leaves the cluster: its member of etcd is not started again.
   */
  isLeaving = false;
  /** Set while this host evicts the only member of etcd: it becomes a member itself. */
  isTakingOver = false;
  /** Held while a command changes the cluster to which this host belongs. */
  readonly commands = new KeyedLock();
  /** Held while etcd starts, and while its list of revoked certificates is written. */
  readonly #lock = new KeyedLock();
  readonly #options: ManagedClusterOptions;
  readonly #etcd: EtcdProcess;

  constructor(options: ManagedClusterOptions) {
    this.#options = options;
    this.folder = new MembershipFolder(options.stateDir);
    this.#etcd = new EtcdProcess(this.folder.path, options.log);
  }

  /** Reports a member of etcd on this host whose program was updated on disk. */
  get comparison(): Comparison {
    return this.#etcd.comparison;
  }

  /** This host's membership, read from its file on each access. It is undefined outside a cluster that weir manages. */
  get membership(): Membership | undefined {
    return this.folder.read();
  }

  /**
   * Name of this host. In a cluster, it is the name with which the host has joined, because its certificate and records
   * contain that name.
   */
  get node(): string {
    return this.membership?.node ?? this.#options.node;
  }

  /**
   * Starts etcd if this host is a member of etcd. Only the first start (`isFirst`) may create a cluster: a member that
   * has lost its data would begin an empty one with the same ID.
   */
  start({ isFirst = false } = {}): Promise<void> {
    return this.#lock.run('', async () => {
      const { membership } = this;
      if (membership?.etcd === undefined) return;
      if (!existsSync(this.#revocationListPath)) await this.#writeRevoked([]);
      await this.#etcd.start({
        ...membership,
        etcd: { ...membership.etcd, state: isFirst ? 'new' : 'existing' },
      });
    });
  }

  /** Starts etcd again, with the program that is installed now. */
  async restartEtcd(): Promise<void> {
    await this.#etcd.stop();
    if (!this.isLeaving) await this.start();
  }

  /** Records the version of etcd that runs with this host's data, so that a later unsafe upgrade is refused. */
  keepVersion(version: string): Promise<void> {
    return this.#etcd.keepVersion(version);
  }

  /** The reason why etcd has exited after its last start. */
  get failure(): string | undefined {
    return this.#etcd.problem;
  }

  /** Whether etcd exits after each start, for a reason that may be in its data. */
  get isDamaged(): boolean {
    return this.#etcd.isDamaged;
  }

  /** Why etcd does not run on this host, if it should, and the remedy for damaged data or a wrong version. */
  get etcdProblem(): string | undefined {
    const { lastingProblem: problem, isDamaged, refusal } = this.#etcd;
    if (refusal !== undefined || problem === undefined) return refusal;
    const text = `etcd ends after each start: ${problem}`;
    const remedy = versionRemedy(problem);
    if (remedy !== undefined) return `${text}; ${remedy}`;
    if (!isDamaged) return text;
    return (this.membership?.urls.length ?? 0) > 2
      ? `${text}; it gets new data as soon as both other members work; if one is lost or damaged too, run \`weir cluster recover\``
      : `${text}; if its data is damaged, run \`weir cluster recover\``;
  }

  /** Why etcd does not run on this host, if it should, and why the configured name has no effect. */
  get problems(): string[] {
    const problem = this.etcdProblem;
    const [node, configured] = [this.node, this.#options.node];
    const renamed = `this host keeps the name ${node} instead of ${configured}: set --node-name ${node}`;
    return [...(problem === undefined ? [] : [problem]), ...(node === configured ? [] : [renamed])];
  }

  /** Makes etcd refuse clients whose certificates have these serial numbers. */
  setRevoked(serials: readonly string[]): Promise<void> {
    return this.#lock.run('', () => this.#writeRevoked(serials));
  }

  async #writeRevoked(serials: readonly string[]): Promise<void> {
    const text = serials.toSorted().join();
    const source = `${this.#revocationListPath}.txt`; // this file has the serial numbers that are in the list
    if (existsSync(this.#revocationListPath) && existsSync(source) && readFileSync(source, 'utf8') === text)
      return;
    const { createRevocationList } = await loadSigning();
    await writeDurably(this.#revocationListPath, await createRevocationList(this.ownPair(), serials));
    await writeDurably(source, text);
  }

  /** The path of the revocation list that etcd reads. */
  get #revocationListPath(): string {
    return join(this.folder.path, REVOKED_FILE);
  }

  /**
   * Whether other hosts report that this one was evicted. It cannot read that from the store, because etcd refuses its
   * certificate. False if no host answers.
   */
  async wasEvicted(): Promise<boolean> {
    const { address, urls } = this.membership!;
    const { authority, certificate } = this.ownPair();
    const { serialNumber } = new X509Certificate(certificate);
    const others = urls.filter((url) => url !== etcdUrl(address, CLIENT_PORT));
    const hosts = others.map((url) => `${new URL(url).hostname}:${JOIN_PORT}`);
    const answers = hosts.map((host) => fetchRevocation(host, authority, serialNumber).catch(() => false));
    return (await Promise.all(answers)).includes(true);
  }

  /**
   * Creates a cluster with this host as the only member. Returns its authority, which must be stored with
   * `keepAuthority`.
   * @error ETCD_FAILED weir has started etcd for a new cluster, and etcd has exited at once. Usually another program
   * uses TCP port 2479 or 2480. etcd also fails if no interface of this host has the host's address, as [behind
   * NAT](cluster.md#hosts-behind-nat).
   */
  async init(
    cluster: string,
    { address, card }: AdvertisedAddress,
    node = this.#options.node,
  ): Promise<KeyPair> {
    this.#requireNoCluster();
    const { createAuthority, createHostPair } = await loadSigning();
    const authority = await createAuthority(cluster);
    const own = await createHostPair(authority, { name: node, addresses: [address] });
    const peers = `${node}=${etcdUrl(address, PEER_PORT)}`;
    const membership: Membership = {
      cluster,
      node,
      address,
      card,
      urls: [etcdUrl(address, CLIENT_PORT)],
      etcd: { peers, state: 'new' },
    };
    await this.folder.write(membership, { authority: authority.certificate, ...own });
    try {
      await this.start({ isFirst: true });
      await sleep(FAILURE_MS);
      if (this.#etcd.problem !== undefined)
        throw new HostError('ETCD_FAILED', `etcd has ended: ${this.#etcd.problem}`, {
          hint: this.#etcd.problem.includes('cannot assign requested address')
            ? `a network card must have ${address}: etcd cannot run behind NAT, so use the address of a VPN`
            : `TCP ports ${CLIENT_PORT} and ${PEER_PORT} must be free`,
        });
    } catch (error) {
      this.folder.remove();
      throw error;
    }
    return authority;
  }

  /**
   * Finds a host of the cluster of a token. Rejects with HostError CLUSTER_UNREACHABLE. `text` is the token as the user
   * has typed it.
   */
  async find(text: string, hints: Hints): Promise<Contact> {
    this.#requireNoCluster();
    const token = decodeToken(text);
    const { findHost } = await import('./find-host.ts');
    return { ...(await findHost(token, hints, this.#options.log)), token };
  }

  /**
   * Applies for admission to a cluster: sends the token's secret and a certificate signing request. It stores nothing,
   * so pass the result to `enter`.
   */
  async apply(
    { host, authority, token }: Contact,
    { address, card }: AdvertisedAddress,
    { replaces = false, isReturn = false, temporarySeconds = 0 } = {},
  ): Promise<Admitted> {
    const { node: name } = this.#options;
    const { cluster, secret } = token;
    const { createRequest } = await loadSigning();
    const { request, key } = await createRequest(name);
    const wanted = { secret, name, address, request, replaces, isReturn, isTemporary: temporarySeconds > 0 };
    const { certificate, urls, isEncrypted = false } = await requestAdmission(host, authority, wanted);
    return {
      membership: {
        cluster,
        node: name,
        address,
        card,
        urls,
        ...(temporarySeconds > 0 && { temporarySeconds }),
      },
      files: { authority, certificate, key },
      isEncrypted,
    };
  }

  /** Whether this host belongs to the cluster of a token, whether that is still valid or not. */
  belongsTo({ authority }: Token): boolean {
    return this.membership !== undefined && certificateFingerprint(this.ownPair().authority) === authority;
  }

  /** Stores the membership and the certificates, so that the agent's next start connects to the cluster. */
  enter({ membership, files }: Admitted): Promise<void> {
    return this.folder.write(membership, files);
  }

  /** Announces this host on its networks, so that others find it after its address has changed. */
  async announce(addresses: readonly string[]): Promise<() => void> {
    const { log } = this.#options;
    const { announce } = await discovery();
    const authority = certificateFingerprint(this.ownPair().authority);
    return announce({ addresses, authority, log, name: this.node, port: JOIN_PORT });
  }

  /** Returns the URL for clients of etcd on a host. */
  clientUrl(address: string): string {
    return etcdUrl(address, CLIENT_PORT);
  }

  /** Returns the URL for other members of etcd. */
  peerUrl({ address }: Membership): string {
    return etcdUrl(address, PEER_PORT);
  }

  /**
   * Starts etcd on this host, after it was added to etcd's list of members. `peers` lists the other members as
   * "NAME=URL,NAME=URL".
   */
  async becomeMember(peers: string): Promise<void> {
    const membership = this.membership!;
    const own = `${membership.node}=${this.peerUrl(membership)}`;
    const next: Membership = { ...membership, etcd: { peers: `${peers},${own}`, state: 'existing' } };
    await this.folder.write(next);
    this.onChange.emit();
    await this.start();
  }

  /** Stops etcd on this host, after it was removed from the members. */
  async retire(): Promise<void> {
    await this.#etcd.stop();
    const { etcd: _etcd, ...membership } = this.membership!;
    await this.folder.write(membership);
    this.onChange.emit();
    this.folder.removeData();
  }

  /**
   * Opens the cluster's ports in the host firewall to `address` for 30 s. Before a join, the two hosts test the network
   * between them (join-check.ts), and the firewall does not know the other host yet.
   */
  welcome(address: string): void {
    this.visitors.push(address);
    this.onChange.emit();
    setTimeout(() => {
      this.visitors.shift();
      this.onChange.emit();
    }, VISIT_MS).unref();
  }

  /** Stores the client URLs of etcd's members, for the agent's next start. */
  async setUrls(urls: string[]): Promise<void> {
    await this.folder.write({ ...this.membership!, urls });
  }

  /** Replaces this host's certificate if it expires within four months. Returns whether it did. */
  async renew(store: Store): Promise<boolean> {
    const ends = Date.parse(new X509Certificate(this.ownPair().certificate).validTo);
    const { membership } = this;
    if (membership === undefined || ends > Date.now() + RENEWAL_MS) return false;
    await this.#certify(store, membership);
    this.#options.log.info('renewed the certificate of this host');
    return true;
  }

  /** Changes the address of this host in the cluster. If it is a member of etcd, it must be the only one. */
  async move(store: Store, { address, card }: AdvertisedAddress): Promise<void> {
    const membership = this.membership!;
    const urls = membership.etcd === undefined ? membership.urls : [this.clientUrl(address)];
    await this.#certify(store, { ...membership, address, card, urls });
    this.#options.log.info('this host has another address in the cluster now', { address });
  }

  /**
   * Stores the membership of this host, with a new certificate. The key stays the same, because a crash between the two
   * writes would leave a key and a certificate that do not match.
   */
  async #certify(store: Store, membership: Membership): Promise<void> {
    const authority = await authorityIn(store);
    const { createRequest, signRequest } = await loadSigning();
    const { node: name, address } = membership;
    const { request } = await createRequest(name, this.ownPair().key);
    const certificate = await signRequest(authority, request, { name, addresses: [address] });
    await this.folder.write(membership, { certificate });
  }

  /**
   * Ends the membership of this host, so that `create` can begin another one. If `create` rejects, the former
   * membership continues.
   */
  async replace<T>(create: () => Promise<T>): Promise<T> {
    this.isLeaving = true;
    await this.#etcd.stop();
    try {
      return await this.folder.replace(create);
    } catch (error) {
      this.isLeaving = false;
      throw error;
    }
  }

  /** Ends the membership of this host. */
  async leave(): Promise<void> {
    await this.#etcd.stop();
    this.folder.remove();
  }

  /**
   * @error CLUSTER_EXISTS This host belongs to another cluster already, or has another address or `--temporary` in this one. Run
   * `weir cluster leave` first. If you only want to [restore the
   * policy](../guides/operate-cluster.md#back-up-and-restore) from a backup, stay in the cluster and use
   * `weir policy import --replace-all`.
   */
  #requireNoCluster(): void {
    const { membership } = this;
    if (membership !== undefined)
      throw new UserError('CLUSTER_EXISTS', `this host belongs to cluster ${membership.cluster} already`, {
        hint: 'leave it first with `weir cluster leave`',
      });
  }

  /** Returns this host's certificate and key, and the certificate of the authority. */
  ownPair(): KeyPair & { authority: string } {
    const read = (name: string): string => readFileSync(join(this.folder.path, name), 'utf8');
    return {
      certificate: read(CERTIFICATE_FILES.certificate),
      key: read(CERTIFICATE_FILES.key),
      authority: read(CERTIFICATE_FILES.authority),
    };
  }
}
