/** Background tasks for the certificates of a cluster that weir manages itself. */
import { backgroundTasks, type Subsystem, type Task } from '../../../base/core/index.ts';
import type { Environment } from '../../../base/feature/index.ts';
import type { Store, Watch } from '../../../base/kvstore/index.ts';
import {
  keepAuthorityKey,
  type ManagedCluster,
  recordCertificate,
  renewExpired,
  watchRevoked,
} from '../../../cluster/index.ts';

const RENEW_MS = 3_600_000;
const EXPIRY = { everyMs: 60_000, maxRetryMs: 5_000 };
/**
 * Interval for requests to other hosts whether this one was evicted. It cannot read that from etcd, which refuses its
 * certificate then.
 */
const EVICTION_CHECK_MS = 5_000;
/** Interval for checking the file with revoked certificates, which is also written after each change. */
const REVOCATION_CHECK_MS = 60_000;

export interface CertificateOptions {
  managed: ManagedCluster;
  store: Store;
  /** Returns the addresses of the other hosts. */
  others: () => string[];
  restart: () => void;
  onEvicted: () => Promise<void>;
}

/** Renews the certificate of this host, refuses revoked ones, and detects that its own was revoked. */
export function openCertificates(
  { supervisor, config }: Environment,
  { managed, store, others, restart, onEvicted }: CertificateOptions,
): Required<Pick<Subsystem, 'serve' | 'close'>> {
  const record = (): Promise<void> =>
    recordCertificate(store, config.nodeName, managed.ownPair().certificate);
  const renew = async (): Promise<void> => {
    if (await managed.renew(store)) restart();
  };
  const renewIfExpired = async (): Promise<void> => {
    if (await renewExpired(managed, others())) restart();
  };
  const checkEviction = async (): Promise<void> => {
    const isConnected = await store.probe().then(
      () => true,
      () => false,
    );
    if (!isConnected && (await managed.wasEvicted())) await onEvicted();
  };
  const tasks = backgroundTasks(supervisor, [
    { name: 'record the certificate of this host', run: record },
    { name: 'check whether this host was evicted', everyMs: EVICTION_CHECK_MS, run: checkEviction },
    { name: 'renew the certificate of this host', everyMs: RENEW_MS, run: renew },
    { name: 'renew an expired certificate', ...EXPIRY, run: renewIfExpired },
    { name: 'keep the key of the CA', ...EXPIRY, run: () => keepAuthorityKey(managed, store) },
  ]);
  let revoked: readonly string[] | undefined;
  const refuseRevoked = async (): Promise<void> => {
    if (revoked !== undefined && managed.membership !== undefined) await managed.setRevoked(revoked);
  };
  let refusing: Task | undefined;
  let revocations: Watch | undefined;
  return {
    serve: async () => {
      const everyMs = REVOCATION_CHECK_MS;
      refusing = supervisor.start({ name: 'refuse revoked certificates', everyMs, run: refuseRevoked });
      revocations = watchRevoked(store, (serials) => {
        revoked = serials;
        refusing?.wake();
      });
      await tasks.serve();
    },
    close: async () => {
      revocations?.close();
      await refusing?.stop();
      await tasks.close();
    },
  };
}
