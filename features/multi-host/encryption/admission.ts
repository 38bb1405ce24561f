/**
 * Decides on encryption when a host enters a cluster. Without it, anyone on the path between two hosts can read their
 * containers' packets and forge identities. So a cluster whose first host has a public address encrypts from the start,
 * and no host enters an unencrypted cluster if it or another host has one. The setting `allow-unencrypted` ends both.
 */
import { isIP } from 'node:net';
import { HostError, UserError } from '../../../base/core/index.ts';
import { Netlink } from '../../../base/kernel/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import { HOSTS } from '../../../cluster/index.ts';
import type { HostFacts } from '../../../network/datapath/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import { isPublicAddress } from '../../../policy/index.ts';
import { isSetting, isWanted, OFF, type Setting } from './setting.ts';
import { KEY, type SharedSetting } from './shared-setting.ts';
import { requireWireguard } from './wireguard.ts';

export const CONSENT = 'set `allow-unencrypted: true` in /etc/weir/weir.yaml and restart the agent';

export interface Newcomer {
  config: Pick<NetworkConfig, 'allowUnencrypted'>;
  address: string | undefined;
  /** The addresses of hosts that belong to the cluster, but may not have published themselves yet. */
  members?: readonly string[];
}

/** Returns the first address to which packets may cross the internet. That includes those of 6to4. */
export function findPublic(addresses: readonly (string | undefined)[]): string | undefined {
  return addresses.find(
    (each = '') => isIP(each) !== 0 && (isPublicAddress(each) || each.startsWith('2002:')),
  );
}

/**
 * Turns encryption on if this host is the first one and needs it. Rejects with HostError NO_WIREGUARD if the cluster
 * encrypts and this host cannot, and with UserError CLUSTER_UNENCRYPTED.
 * @error CLUSTER_UNENCRYPTED A host cannot join, because the cluster does not encrypt, and the host or another one has a
 * public address. Run `weir cluster encryption on` on a host of the cluster, or join with private addresses. If you trust
 * the network between the hosts, set `allow-unencrypted: true` in `/etc/weir/weir.yaml` of the new host, and restart its
 * agent.
 */
export async function admitToEncryption(
  shared: Store,
  newcomer: Newcomer,
  check = tryWireguard,
): Promise<void> {
  const { config, address, members = [] } = newcomer;
  for (;;) {
    // The hosts are read first: the first host writes the setting before it publishes itself.
    const hosts = (await shared.list(HOSTS)).map(({ value }) => (value as HostFacts | undefined)?.address);
    const { value: stored, revision } = (await shared.get(KEY)) ?? { revision: 0 };
    const setting = isSetting(stored) ? stored : OFF;
    if (isWanted(setting)) return requireEncryption(check, 'the cluster encrypts');
    const others = [...hosts, ...members];
    const exposed = findPublic([address, ...others]);
    if (exposed === undefined || config.allowUnencrypted === 'true') return;
    if (others.length > 0)
      throw new UserError(
        'CLUSTER_UNENCRYPTED',
        `the cluster does not encrypt, and ${exposed} is a public address`,
        { hint: `run \`weir cluster encryption on\` on one of its hosts, or on this one ${CONSENT}` },
      );
    await requireEncryption(check, `a cluster on the public address ${exposed} encrypts`, `, or ${CONSENT}`);
    const on: Setting = { phase: 'on', step: setting.step + 1, generations: [1] };
    if (await shared.compareAndSwap(KEY, on, revision)) return;
  }
}

/** Admits a host that uses the user's own etcd, which it joins by its first start. */
export async function admitAtStart(
  shared: Store,
  setting: SharedSetting,
  newcomer: Newcomer & { config: Pick<NetworkConfig, 'kvstore'> },
): Promise<void> {
  if (newcomer.config.kvstore === 'etcd' && (await setting.isNewHost()))
    await admitToEncryption(shared, newcomer);
}

async function requireEncryption(
  check: () => Promise<void>,
  reason: string,
  alternative = '',
): Promise<void> {
  await check().catch((error: Error) => {
    throw new HostError('NO_WIREGUARD', `${reason}, but on this host ${error.message}`, {
      hint: `install wireguard-tools, and wireguard-go if the kernel has no WireGuard${alternative}`,
    });
  });
}

async function tryWireguard(): Promise<void> {
  const netlink = Netlink.open();
  try {
    await requireWireguard(netlink);
  } finally {
    netlink.close();
  }
}
