/**
 * The new host's side of `weir cluster join`. It finds the cluster, gets a certificate, checks the network, and claims what
 * it needs in etcd. Only then does it store its membership, so a failed join leaves the host as it was.
 *
 * An attempt is one request of the API. If it ends with JOIN_PENDING, the command makes another.
 */
import {
  type api,
  describeError,
  distantTimeout,
  HostError,
  type Log,
  UserError,
} from '../../../base/core/index.ts';
import { hostAndPort } from '../../../base/feature/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import {
  addressIn,
  type Admitted,
  BUSY,
  checkPaths,
  hasEtcd,
  isUnreadable,
  openShared,
  prepare,
  SERVER_NAME,
  SILENT,
  takeReserved,
  TEMPORARY,
  type Token,
  withRetries,
} from '../../../cluster/index.ts';
import { hasAddress, mdnsAddresses } from '../../../network/index.ts';
import { removeStaleCopies } from '../definitions/stale-copies.ts';
import { admitToEncryption } from '../encryption/admission.ts';
import { chooseAdvertisedAddress } from './advertised-address.ts';
import { keepRequest } from './returning.ts';
import type { Sources } from './sources.ts';

/** The time for which a new host repeats a request to etcd, on a LAN. */
const JOIN_MS = 5_000;
/** The error codes that `join` passes on to the user. It reports most other failures as CLUSTER_UNREACHABLE. */
const JOIN_REFUSALS = [
  'HOST_LOCKOUT',
  'FIREWALL_LOST',
  'FIREWALL_SET',
  'PROTECTION_LOST',
  'FLOATING_EXISTS',
  'JOIN_REFUSED',
  'CLUSTER_UNENCRYPTED',
];

type Request = api.JoinRequest & { isReturn?: boolean };

export function openStoreOf({ membership, files }: Admitted, log: Log): Promise<Store> {
  const { authority, certificate, key } = files;
  const certificates = {
    authority: Buffer.from(authority),
    certificate: Buffer.from(certificate),
    key: Buffer.from(key),
  };
  const { urls, cluster } = membership;
  return openShared({ urls, cluster, certificates, serverName: SERVER_NAME }, log);
}

function temporarySecondsOf(request: api.JoinRequest, { lasting }: Token): number | undefined {
  return request.temporarySeconds ?? lasting?.temporarySeconds;
}

/** Returns the error for a join while the agent still leaves a cluster. */
export function leaving(): UserError {
  return new UserError('JOIN_PENDING', 'this host is leaving its cluster first');
}

/** Answers a join of a host that belongs to the token's cluster already. Rejects if it asks for something else. */
export async function confirmMembership(
  { managed, cluster }: Pick<Sources, 'managed' | 'cluster'>,
  request: api.JoinRequest,
  token: Token,
): Promise<api.JoinedCluster> {
  const { cluster: name, address, temporarySeconds } = managed.membership!;
  // A host that was evicted while it was off leaves by itself in a moment, and can then join anew.
  if (cluster?.store.isConnected === false && (await managed.wasEvicted())) throw leaving();
  const wanted = temporarySecondsOf(request, token) ?? temporarySeconds;
  if ((request.address ?? address) === address && wanted === temporarySeconds)
    return { name, address, isUnchanged: true };
  const state = temporarySeconds === undefined ? 'permanent' : `temporary for ${temporarySeconds} s`;
  throw new UserError(
    'CLUSTER_EXISTS',
    `this host belongs to cluster ${name} already, at ${address} and ${state}`,
    {
      hint: 'leave it first with `weir cluster leave`',
    },
  );
}

/** Finds the cluster, requests admission, and checks the network. */
async function getAdmitted(parts: Sources, request: Request, token: Token): Promise<Admitted> {
  const { config, datapath, managed } = parts;
  const { host, address, skipCheck } = request;
  const contact = await managed.find(request.token, {
    preferred: host === undefined ? undefined : hostAndPort(host),
    seeds: config.join,
    addresses: mdnsAddresses(parts),
  });
  const advertised = chooseAdvertisedAddress(parts, { address, source: contact.source });
  const temporarySeconds = temporarySecondsOf(request, token) ?? 0;
  const isReturn = request.isReturn === true;
  const replaces = !isReturn && (request.replace === true || token.lasting !== undefined);
  const admitted = await managed.apply(contact, advertised, { replaces, isReturn, temporarySeconds });
  if (skipCheck !== true)
    await checkPaths(contact, {
      ...admitted.membership,
      mtu: datapath.hosts.interfaceOf(advertised.address).mtu,
      isTranslated: !hasAddress(parts, advertised.address),
      hasEtcd: hasEtcd() && temporarySeconds === 0,
      isEncrypted: admitted.isEncrypted === true,
      welcome: (other) => managed.welcome(other),
    });
  return admitted;
}

/** Whether a failure comes from what is installed on this host, and so does not end by itself. */
function isPermanent(error: unknown): boolean {
  return isUnreadable(error) || (error instanceof HostError && error.code === 'NO_WIREGUARD');
}

/** Writes what an admitted host needs to the shared store. Resolves to the number of its rules that the cluster's replace. */
async function register(parts: Sources, admitted: Admitted, request: Request): Promise<number> {
  const { membershipHooks: hooks, log, networks, networkSpecs, policy, store: local } = parts;
  const { urls, cluster, node, address, temporarySeconds: seconds } = admitted.membership;
  const store = await openStoreOf(admitted, log);
  let hasAnswered = false;
  try {
    await withRetries(() => store.probe(), JOIN_MS);
    hasAnswered = true;
    // A host that returns by itself has been admitted before.
    if (request.isReturn !== true)
      await admitToEncryption(store, { config: parts.config, address, members: urls.map(addressIn) });
    if (request.force !== true) for (const guard of hooks.guards) await guard.checkJoin(store);
    for (const data of hooks.data) await data.requireJoinable(local, store);
    const id = await prepare(parts, { local, shared: store }, distantTimeout(JOIN_MS, store.roundTripMs));
    await (seconds === undefined ? store.delete(TEMPORARY + node) : store.put(TEMPORARY + node, { seconds }));
    await store.delete(SILENT + node);
    for (const data of hooks.data) await data.share(local, store);
    // If this host joins again after `weir cluster recover` on another host, the cluster has kept the addresses of
    // its containers reserved under its name. This turns these reservations into the host's own claims.
    await takeReserved(store, { id, name: node });
    // A failure here must not end the join: the host has its claims now, and the count is only for a warning.
    const replacedRules = await policy.countReplaced(store).catch(() => 0);
    await removeStaleCopies({ shared: store, networks, docker: networkSpecs, log });
    return replacedRules;
  } catch (cause) {
    if (isPermanent(cause) || (cause instanceof UserError && JOIN_REFUSALS.includes(cause.code))) throw cause;
    throw new HostError('CLUSTER_UNREACHABLE', `the data of cluster ${cluster} does not answer`, {
      cause,
      hint: hasAnswered
        ? 'it has answered at first: check `weir cluster status` on a host of the cluster, and join again'
        : `this host must reach ${urls.join(' and ')}: open the TCP port; if the address is behind NAT, connect the hosts with a VPN`,
    });
  } finally {
    await store.close();
  }
}

/** Whether a failure of a join may end by itself, as when a host of the cluster fails during it, or is still starting. */
function mayPass(error: unknown): boolean {
  return error instanceof UserError ? error.message.endsWith(BUSY) : !isPermanent(error);
}

/** Joins a cluster. The agent must restart afterwards. Nobody watches a join with a lasting token, so that one is repeated. */
export async function joinCluster(
  parts: Sources,
  request: Request,
  token: Token,
): Promise<api.JoinedCluster> {
  try {
    const admitted = await getAdmitted(parts, request, token);
    const replacedRules = await register(parts, admitted, request);
    const mayReturn = token.lasting !== undefined && admitted.membership.temporarySeconds !== undefined;
    await keepRequest(parts.store, mayReturn ? request : undefined);
    await parts.managed.enter(admitted);
    return { name: admitted.membership.cluster, address: admitted.membership.address, replacedRules };
  } catch (error) {
    throw token.lasting !== undefined && mayPass(error)
      ? new UserError('JOIN_PENDING', describeError(error))
      : error;
  }
}
