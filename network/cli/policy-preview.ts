/**
 * Formats the result of `weir policy import --dry-run`, which shows what an import would change without making it. The
 * text has a table each for new connections and open connections whose verdict would change, for changed L7 rules
 * ("rules on requests"), and for open connections that would be reset.
 */
import { inCluster, table } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { reportText } from './policy-report.ts';

/** Number of container names to print for a peer. */
const MAX_NAMES = 3;

const rules = (count: number): string => `${count} ${count === 1 ? 'rule' : 'rules'}`;

/** Returns the container names, the name of a reserved identity, the CIDR, or the DNS names. */
function peerName({ containers, labels }: api.PreviewPeer): string {
  if (containers.length === 0)
    return labels.map((label) => label.replace(/^(reserved|cidr|fqdn):/, '')).join(' ');
  const more = containers.length - MAX_NAMES;
  const named = containers.slice(0, MAX_NAMES).join(', ');
  return more > 0 ? `${named} and ${more} more` : named;
}

function portsText({
  protocol,
  ports,
  except,
}: Pick<api.VerdictChange, 'protocol' | 'ports' | 'except'>): string {
  const all = protocol === 'any' ? 'all' : `all ${protocol}`;
  const traffic = ports === 'any' ? all : `${ports}/${protocol}`;
  return except.length === 0 ? traffic : `${traffic} except ${except.join(', ')}`;
}

/** Formats one end of a connection, such as "10.210.0.2:80 (web)". */
function endText({ ip, port, containerName, cluster }: api.FlowPeer): string {
  const address = ip.includes(':') && port !== undefined ? `[${ip}]` : ip;
  const place = port === undefined ? address : `${address}:${port}`;
  return containerName === undefined ? place : `${place} (${inCluster(containerName, { cluster })})`;
}

/** Returns a table with a last column for the labels of the rules, if there are any. */
function indentedTable(
  headers: string[],
  rows: string[][],
  changes: readonly { ruleLabels?: string[] }[],
): string {
  const labels = changes.map(({ ruleLabels = [] }) => ruleLabels);
  if (labels.flat().length === 0) return table(headers, rows);
  return table(
    [...headers, 'RULES'],
    rows.map((row, at) => [...row, labels[at] ?? []]),
  );
}

function moreText(count: number): string {
  return count === 0 ? '' : `… and ${count} more\n`;
}

function connectionsText({ connections, moreConnections }: api.PolicyPreview): string {
  if (connections.length === 0) return 'No verdict changes for open connections.\n';
  const rows = connections.map(({ protocol, source, destination, after }) => [
    after,
    endText(source),
    endText(destination),
    protocol,
  ]);
  return `Changes for open connections, from their next packet on:\n${indentedTable(['VERDICT', 'FROM', 'TO', 'PROTOCOL'], rows, connections)}${moreText(moreConnections)}`;
}

function changesText({ changes, moreChanges }: api.PolicyPreview): string {
  if (changes.length === 0) return 'No verdict changes for new connections.\n';
  const rows = changes.map((change) => [
    change.after,
    peerName(change.source),
    peerName(change.destination),
    portsText(change),
  ]);
  return `Changes for new connections:\n${indentedTable(['VERDICT', 'FROM', 'TO', 'TRAFFIC'], rows, changes)}${moreText(moreChanges)}`;
}

function requestsText({ requestChanges = [], moreRequestChanges = 0 }: api.PolicyPreview): string[] {
  if (requestChanges.length === 0) return [];
  const rows = requestChanges.map(({ change, source, destination, ports }) => [
    change,
    peerName(source),
    peerName(destination),
    portsText({ protocol: 'TCP', ports, except: [] }),
  ]);
  const list = indentedTable(['CHANGE', 'FROM', 'TO', 'TRAFFIC'], rows, requestChanges);
  const isAdded = requestChanges.some(({ change }) => change === 'added');
  const note = isAdded ? 'Where rules on requests are added, open connections are reset.\n' : '';
  return [`Changes of rules on requests:\n${list}${moreText(moreRequestChanges)}${note}`];
}

function resetsText({ resets = [], moreResets = 0 }: api.PolicyPreview): string[] {
  if (resets.length === 0) return [];
  const rows = resets.map(({ source, destination }) => [endText(source), endText(destination)]);
  return [
    `Open connections that are reset:\n${indentedTable(['FROM', 'TO'], rows, resets)}${moreText(moreResets)}`,
  ];
}

export function previewText(preview: api.PolicyPreview): string {
  const { revision, count, added, removed } = preview;
  return [
    `Dry run: ${rules(count)} in the files, ${added} to add, ${removed} to delete; policy revision ${revision} is unchanged\n${reportText(preview.rules)}`,
    changesText(preview),
    connectionsText(preview),
    ...requestsText(preview),
    ...resetsText(preview),
  ].join('\n');
}
