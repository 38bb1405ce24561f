/**
 * Stores what `weir cluster init` or `join` has set up, so that the agent finds its cluster again after a restart: this
 * host's name and address, the URLs of etcd, and the certificates. They cannot be kept in etcd, because the agent needs
 * them to reach etcd. So they are files in the folder `cluster` of the state folder, which exists only if weir itself
 * runs the cluster's etcd.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeDurably } from '../../base/core/index.ts';

export interface Membership {
  cluster: string;
  /** Name and address of this host in the cluster. */
  node: string;
  address: string;
  /**
   * The network interface that had the address. If the address is lost, this host uses the new address of that
   * interface.
   */
  card?: string | undefined;
  /** Set for a temporary host: it runs no etcd, and the cluster evicts it after a silence of this time. */
  temporarySeconds?: number;
  /** URLs of the members of etcd. */
  urls: string[];
  /**
   * Options of the etcd member on this host; undefined if there is none. `peers` is the value of etcd's
   * --initial-cluster, and `state` that of --initial-cluster-state.
   */
  etcd?: { peers: string; state: 'new' | 'existing' };
}

/** The address at which other hosts reach this one, and the network interface that has it. */
export type AdvertisedAddress = Pick<Membership, 'address' | 'card'>;

/** Names of the files in `--etcd-certificates`, and in the folder of a cluster that weir manages. */
export const CERTIFICATE_FILES = {
  authority: 'ca.crt',
  certificate: 'client.crt',
  key: 'client.key',
} as const;
/** List of revoked certificates, for etcd. */
export const REVOKED_FILE = 'revoked.crl';
/** The key of the cluster's authority. Only members of etcd have it. */
export const AUTHORITY_KEY_FILE = 'ca.key';
/** The version of etcd that has last worked with the data on this host. */
export const VERSION_FILE = 'etcd.version';
export const MEMBERSHIP = 'membership.json';

export class MembershipFolder {
  readonly path: string;

  constructor(stateDir: string) {
    this.path = join(stateDir, 'cluster');
  }

  /** Returns undefined if this host belongs to no cluster. */
  read(): Membership | undefined {
    const file = join(this.path, MEMBERSHIP);
    return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Membership) : undefined;
  }

  /** Durable when it resolves. The certificates are written first, so that they are there after a crash. */
  async write(
    membership: Membership,
    certificates: Partial<Record<keyof typeof CERTIFICATE_FILES, string>> = {},
  ): Promise<void> {
    mkdirSync(this.path, { recursive: true, mode: 0o700 });
    for (const [name, text] of Object.entries(certificates))
      await writeDurably(join(this.path, CERTIFICATE_FILES[name as keyof typeof CERTIFICATE_FILES]), text);
    await writeDurably(join(this.path, MEMBERSHIP), JSON.stringify(membership, undefined, 2));
  }

  /** Deletes the data of etcd, which a removed member cannot use again. */
  removeData(): void {
    rmSync(join(this.path, AUTHORITY_KEY_FILE), { force: true });
    rmSync(join(this.path, VERSION_FILE), { force: true });
    rmSync(join(this.path, 'etcd'), { recursive: true, force: true });
  }

  /** Sets the folder aside while `create` writes a new one. Restores it if that rejects. */
  async replace<T>(create: () => Promise<T>): Promise<T> {
    const former = `${this.path}.former`;
    rmSync(former, { recursive: true, force: true });
    renameSync(this.path, former);
    const result = await create().catch((error: unknown) => {
      this.remove();
      renameSync(former, this.path);
      throw error;
    });
    rmSync(former, { recursive: true });
    return result;
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true });
  }
}
