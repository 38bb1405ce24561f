/**
 * Computes the answer to `weir policy import --dry-run`: what the import would change for this host, its containers and
 * their open connections. That is the ports that would become allowed or denied, the L7 rules that would change, and
 * the open connections that would be cut or reset.
 *
 * It compares the entries that the rules yield for the BPF maps, not the rules' text, so another order or wording shows
 * no change. verdict-change.ts does that for containers, and host-change.ts for the host firewall.
 */
import { setImmediate } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type api, ICMP, ICMP6, labelWithoutCredentials } from '../../../base/core/index.ts';
import { isCidrIdentity, RESERVED } from '../../../base/identity/index.ts';
import { type Connection, masqueradeRanges } from '../../../network/datapath/index.ts';
import { hasPorts, protocolName } from '../../../observe/index.ts';
import { compile, isOtherMachine, isOutside, type Peer, type Rule } from '../../../policy/index.ts';
import type { Client, HostRules } from '../firewall/host-judge.ts';
import { areAuthenticated } from '../host/path.ts';
import { HostSnapshot } from '../host/snapshot.ts';
import type { PreviewSources } from '../sources.ts';
import { HostComparison } from './host-change.ts';
import { reportInSteps } from './report.ts';
import {
  PolicyComparison,
  type RequestChange,
  type ResolvedAddress,
  type VerdictChange,
  WORLD,
} from './verdict-change.ts';

/** The most items in each list of a preview. A first default-deny rule on a large host changes a million verdicts. */
const MAX_LISTED = 1000;
const LAST_PORT = 65_535;
/** Connections processed per batch before yielding to other tasks. */
const BATCH = 256;
/**
 * ICMP type of an echo request, by protocol. A connection tracking entry of a ping has the echo ID instead of a port.
 */
const ECHO_REQUEST = new Map([
  [ICMP, 8],
  [ICMP6, 128],
]);

/** The rules before and after an import, and those that it brings. */
export interface ImportPlan {
  revision: number;
  before: readonly Rule[];
  after: readonly Rule[];
  imported: readonly Rule[];
}

/** Compares the verdicts before and after an import, without changing anything. Yields regularly to other tasks. */
export async function previewImport(sources: PreviewSources, plan: ImportPlan): Promise<api.PolicyPreview> {
  const snapshot = new HostSnapshot(sources);
  const { context, declared, ofKubernetes } = sources.datapath.enforcement;
  const policies = {
    before: [...plan.before, ...ofKubernetes, ...declared],
    after: [...plan.after, ...ofKubernetes, ...declared],
  };
  const comparison = new PolicyComparison(policies, {
    peers: snapshot.peers,
    ofMesh: [...snapshot.ofMesh.values()],
    context,
    published: snapshot.published,
    resolved: resolvedNames(sources),
  });
  const host = await previewHost(sources, plan, snapshot);
  const changes = await collectChanges(chained(host.changes, comparison.changes()), snapshot, changeView);
  const requestChanges = await collectChanges(comparison.requestChanges(), snapshot, requestView);
  const { connections, resets } = await compareConnections(sources, comparison, snapshot);
  for (const connection of host.connections) connections.add(() => connection);
  return {
    revision: plan.revision,
    count: plan.imported.length,
    rules: await reportInSteps(sources, compile(plan.after, context.cluster?.()), plan.imported),
    ...countDifference(plan),
    changes: changes.listed,
    moreChanges: changes.more,
    connections: connections.listed,
    moreConnections: connections.more,
    requestChanges: requestChanges.listed,
    moreRequestChanges: requestChanges.more,
    resets: resets.listed,
    moreResets: resets.more,
  };
}

function* chained<T>(...parts: Iterable<T>[]): Generator<T> {
  for (const part of parts) yield* part;
}

async function collectChanges<Change extends VerdictChange | RequestChange, View>(
  batches: Iterable<Change[]>,
  snapshot: HostSnapshot,
  view: (change: Change, snapshot: HostSnapshot) => View,
): Promise<LimitedList<View>> {
  const list = new LimitedList<View>();
  for (const batch of batches) {
    for (const change of batch) if (canConnect(snapshot, change)) list.add(() => view(change, snapshot));
    await setImmediate();
  }
  return list;
}

/** Returns the live connections whose verdict changes, and those that are reset because they get rules on requests. */
async function compareConnections(
  { datapath }: PreviewSources,
  comparison: PolicyComparison,
  snapshot: HostSnapshot,
): Promise<{ connections: LimitedList<api.ConnectionChange>; resets: LimitedList<api.ConnectionReset> }> {
  const connections = new LimitedList<api.ConnectionChange>();
  const resets = new LimitedList<api.ConnectionReset>();
  for (const [at, connection] of (await datapath.conntrack.list()).entries()) {
    if (at % BATCH === 0) await setImmediate();
    const ends = {
      ...connectionEnds(connection, snapshot),
      isAuthenticated: areAuthenticated(datapath, connection),
    };
    const { before, after } = comparison.compareConnection(ends);
    const view = (): api.ConnectionChange => connectionView(connection, snapshot, after);
    if (before !== after) connections.add(() => ({ ...view(), ruleLabels: comparison.ruleLabelsOf(ends) }));
    const requests = before && !connection.closing ? comparison.requestChangeOf(ends) : undefined;
    if (requests?.change !== 'added') continue;
    resets.add(() => {
      const { source, destination } = view();
      return { source, destination, ruleLabels: requests.ruleLabels };
    });
  }
  return { connections, resets };
}

/** Returns the DNS names of each address that a name can allow, for each container that has resolved it. */
function resolvedNames({ datapath, learnedNames }: PreviewSources): ResolvedAddress[] {
  const resolved = new Map<string, ResolvedAddress>();
  for (const { container, name, address } of learnedNames.all()) {
    const entry = resolved.get(`${container} ${address}`) ?? { container, address, names: [] };
    entry.names.push(name);
    resolved.set(`${container} ${address}`, entry);
  }
  const { named } = datapath.enforcement;
  return [...resolved.values()].filter(
    ({ container, address }) => named.namesOf(address, container).length > 0,
  );
}

/** Keeps the first items and counts the others. */
class LimitedList<T> {
  readonly listed: T[] = [];
  more = 0;

  add(make: () => T): void {
    if (this.listed.length < MAX_LISTED) this.listed.push(make());
    else this.more++;
  }
}

/** Counts the rules that an import would add and remove. */
function countDifference({ before, after }: ImportPlan): { added: number; removed: number } {
  const textsOf = (rules: readonly Rule[]): Set<string> => new Set(rules.map((rule) => JSON.stringify(rule)));
  const [old, next] = [textsOf(before), textsOf(after)];
  const missingFrom = (others: Set<string>, rules: Set<string>): number =>
    [...rules].filter((rule) => !others.has(rule)).length;
  return { added: missingFrom(old, next), removed: missingFrom(next, old) };
}

/**
 * Returns whether packets can pass between two peers. Internal networks are isolated from the outside, whatever the
 * policy allows.
 */
function canConnect(snapshot: HostSnapshot, { source, destination }: VerdictChange | RequestChange): boolean {
  if (snapshot.isInternal(destination.id)) return !isOutside(source.id);
  return !snapshot.isInternal(source.id) || !isOtherMachine(destination.id);
}

function changeView(change: VerdictChange, snapshot: HostSnapshot): api.VerdictChange {
  const { protocol, except, after, ruleLabels } = change;
  return {
    source: peerView(change.source, snapshot),
    destination: peerView(change.destination, snapshot),
    protocol: protocolText(protocol),
    except: except.map(protocolText),
    ports: portsText(change),
    after,
    ruleLabels,
  };
}

function requestView(found: RequestChange, snapshot: HostSnapshot): api.RequestChange {
  const [source, destination] = [peerView(found.source, snapshot), peerView(found.destination, snapshot)];
  return { source, destination, ports: portsText(found), change: found.change, ruleLabels: found.ruleLabels };
}

function portsText({ first, last }: VerdictChange | RequestChange): string {
  if (first === 0 && last === LAST_PORT) return 'any';
  return first === last ? String(first) : `${first}-${last}`;
}

function protocolText(protocol: number): string {
  return protocol === 0 ? 'any' : protocolName(protocol);
}

function peerView({ id, labels }: Peer, snapshot: HostSnapshot): api.PreviewPeer {
  return {
    identity: isCidrIdentity(id) ? 0 : id,
    labels: labels.map(labelWithoutCredentials),
    containers: snapshot.containersOf(id),
  };
}

function connectionEnds(
  connection: Connection,
  snapshot: HostSnapshot,
): Parameters<PolicyComparison['compareConnection']>[0] {
  const { source, destination, protocol, destinationPort, message, published } = connection;
  return {
    source: snapshot.peerAt(source, connection.sourceIdentity) ?? source,
    destination: snapshot.peerAt(destination, connection.destinationIdentity) ?? destination,
    container: snapshot.containerAt(source),
    protocol,
    // ICMP has its type in place of the port. `message` is that type, or 0 for an echo request and for other protocols.
    port: message || (ECHO_REQUEST.get(protocol) ?? destinationPort),
    published,
    ...(snapshot.hasHiddenClient(connection) && { source: WORLD, hidden: true }),
  };
}

function connectionView(
  connection: Connection,
  snapshot: HostSnapshot,
  isAllowedAfter: boolean,
): api.ConnectionChange {
  const { protocol, source, sourcePort, destination, destinationPort } = connection;
  const portOf = (port: number): number | undefined => (hasPorts(protocol) ? port : undefined);
  const verdict = (isAllowed: boolean): api.ChangedVerdict => (isAllowed ? 'allowed' : 'denied');
  return {
    protocol: protocolName(protocol),
    source: snapshot.flowPeerOf(source, connection.sourceIdentity, portOf(sourcePort)),
    destination: snapshot.flowPeerOf(destination, connection.destinationIdentity, portOf(destinationPort)),
    before: verdict(!isAllowedAfter),
    after: verdict(isAllowedAfter),
  };
}

export interface HostPreview {
  changes: Iterable<VerdictChange[]>;
  connections: api.ConnectionChange[];
}

/**
 * Returns the rules of this host's firewall, without control messages: those never change, and would only split the
 * ranges of ICMP.
 */
function currentHostRules({ hostFirewall, datapath }: PreviewSources, rules: readonly Rule[]): HostRules {
  const policy = hostFirewall.policyOf(rules);
  const entries = policy.entries.filter(({ verdict }) => verdict.reason !== 'always');
  return {
    host: hostFirewall.host,
    policy: { ...policy, entries },
    compiled: compile(rules, datapath.enforcement.context.cluster?.(), datapath.enforcement.context.site?.()),
  };
}

/** Previews an import for the firewall of this host. Compares the rules, whatever the mode is. */
export async function previewHost(
  sources: PreviewSources,
  plan: Record<'before' | 'after', readonly Rule[]>,
  snapshot: HostSnapshot,
): Promise<HostPreview> {
  const own = (rules: readonly Rule[]): Rule[] =>
    sources.hostFirewall.policyOf(rules).rules.map(({ rule }) => rule);
  if (isDeepStrictEqual(own(plan.before), own(plan.after))) return { changes: [], connections: [] };
  const comparison = new HostComparison(
    currentHostRules(sources, plan.before),
    currentHostRules(sources, plan.after),
  );
  const clusterHosts = [...new Set(sources.datapath.ipcache.sources.nodes.map(({ host }) => host))];
  return {
    changes: comparison.changes({ containers: snapshot.peers, clusterHosts }),
    connections: await changedConnections(sources, comparison, snapshot),
  };
}

async function changedConnections(
  { hostFirewall, hostConnections, config }: PreviewSources,
  comparison: HostComparison,
  snapshot: HostSnapshot,
): Promise<api.ConnectionChange[]> {
  const masqueraded = masqueradeRanges(config.masqueradePorts);
  const ofContainers = new Map(snapshot.peers.map((container) => [container, comparison.of({ container })]));
  return (await hostConnections()).flatMap(({ protocol, source, destination }) => {
    // With the identity 0 ("not known"), `peerAt` finds only a container of this host, by its address.
    const container = snapshot.isBridged(source.address) ? undefined : snapshot.peerAt(source.address, 0);
    const isClusterHost = hostFirewall.isClusterHost(source.address);
    const isMasqueraded = masqueraded.some(({ first, last }) => source.port >= first && source.port <= last);
    const client: Client = { source: source.address, isClusterHost, isMasqueraded };
    const changeAt = (container && ofContainers.get(container)) ?? comparison.of(client);
    const change = changeAt({ protocol, port: destination.port });
    if (change === undefined) return [];
    const identity = container?.id ?? RESERVED[isClusterHost && !isMasqueraded ? 'remote-node' : 'world'];
    return {
      protocol: protocolName(protocol),
      source: snapshot.flowPeerOf(source.address, identity, source.port),
      destination: snapshot.flowPeerOf(destination.address, RESERVED.host, destination.port),
      before: change.isAllowed ? 'denied' : 'allowed',
      after: change.isAllowed ? 'allowed' : 'denied',
      ruleLabels: change.ruleLabels,
    };
  });
}
