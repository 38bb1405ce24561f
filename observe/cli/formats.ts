/**
 * Formats flows for `weir observe`: as one line each (`compact`), as a block each (`dict`), as a table, or as JSON. The
 * formats follow those of `hubble observe`, Cilium's command for flows.
 */
import { hostPort, inCluster, isUnmatched } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { toHubbleFlow } from '../hubble/flow.ts';
import { flowSummary, hasOwnReason } from '../hubble/summary.ts';

export interface Style {
  /** Prints addresses instead of names. */
  numeric: boolean;
  showsHost: boolean;
}

/** Returns the text for the next flows. */
export type Format = (flows: api.Flow[], style: Style) => string;

const MONTHS = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec'.split(' ');

/** Writes control and invisible characters as escapes, which are also valid in JSON. */
export function visible(text: string): string {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, (found) => found.split('').map(escape).join(''));
}

function timeText({ time }: api.Flow): string {
  return `${MONTHS[Number(time.slice(5, 7)) - 1]} ${time.slice(8, 10).replace(/^0/, ' ')} ${time.slice(11, 23)}`;
}

function peerName({
  containerName,
  hidden,
  composeProject,
  serviceName,
  dnsNames,
}: api.FlowPeer): string | undefined {
  if (hidden) return '(hidden by Docker)';
  if (containerName === undefined) return serviceName ?? dnsNames?.[0];
  // A pod's name already begins with its namespace.
  return composeProject === undefined || containerName.includes('/')
    ? containerName
    : `${composeProject}/${containerName}`;
}

function peerText(peer: api.FlowPeer, { numeric }: Style): string {
  const name = numeric ? peer.ip : inCluster(peerName(peer) ?? peer.ip, peer);
  return peer.port === undefined ? name : hostPort(name, peer.port);
}

function identityText({ identity, labels }: api.FlowPeer): string {
  return labels.find((label) => label.startsWith('reserved:'))?.slice('reserved:'.length) ?? `ID:${identity}`;
}

function typeText({ type, reason, reasonCode, direction, request }: api.Flow): string {
  if (type === 'l7' || type === 'dns') return `${request?.kind ?? 'dns'}-request`;
  if (type !== 'policy-verdict') return reason;
  return `policy-verdict:${reasonCode === 0 ? reason : 'none'} ${direction.toUpperCase()}`;
}

function verdictText({ type, verdict }: api.Flow): string {
  if (type === 'policy-verdict') return verdict.toUpperCase();
  if (verdict === 'audited') return 'AUDIT';
  return verdict === 'allowed' || verdict === 'forwarded' ? 'FORWARDED' : 'DROPPED';
}

/** Names the deciding rule. Rule 0 means that none matched; `ruleLabels` then has what turned on default deny. */
function ruleText({ rule, ruleLabels }: api.Flow | api.FlowDecision): string[] {
  if (rule === 0) return ruleLabels.length === 0 ? [] : [`default deny by ${ruleLabels.join(' and ')}`];
  return [ruleLabels.length === 0 ? `rule ${rule}` : `rule ${rule} (${ruleLabels.join(' ')})`];
}

/**
 * Returns the reason and rule of a denial, unless the type or the summary already shows them. `egress` is the verdict of
 * the client's rules, in a flow that reports the server's.
 */
function denialText(flow: api.Flow): string[] {
  const { type, verdict, egress, reason } = flow;
  const ofClient = egress?.verdict === 'audited' ? ['egress AUDITED', ...ruleText(egress)] : [];
  if (verdict === 'allowed' || verdict === 'forwarded') return ofClient;
  const isReasonShown = type === 'drop' || hasOwnReason(flow);
  const rule = ruleText(flow).map((text) => (isUnmatched(flow) ? `no match in ${text}` : text));
  const hint = flow.hint === undefined ? [] : [`hint: ${flow.hint}`];
  return [...(isReasonShown ? [] : [reason]), ...rule, ...ofClient, ...hint];
}

function detailsText(flow: api.Flow): string {
  const summary = flowSummary(flow);
  return [summary, ...denialText(flow), ...(flow.encrypted === true ? ['encrypted'] : [])].join('; ');
}

function compactLine(flow: api.Flow, style: Style): string {
  const host = style.showsHost && flow.node !== undefined ? ` [${flow.node}]` : '';
  const [from, to] = [flow.source, flow.destination].map(
    (peer) => `${peerText(peer, style)} (${identityText(peer)})`,
  );
  const ends = flow.ctState === 'reply' ? `${to} <- ${from}` : `${from} -> ${to}`;
  return `${timeText(flow)}${host}: ${ends} ${typeText(flow)} ${verdictText(flow)} (${detailsText(flow)})`;
}

function flowColumns(flow: api.Flow, style: Style): [title: string, text: string][] {
  const columns = {
    TIMESTAMP: timeText(flow),
    ...(style.showsHost && { NODE: flow.node ?? '' }),
    SOURCE: peerText(flow.source, style),
    DESTINATION: peerText(flow.destination, style),
    TYPE: typeText(flow),
    VERDICT: verdictText(flow),
    SUMMARY: detailsText(flow),
  };
  return Object.entries(columns).map(([title, text]) => [title, visible(text)]);
}

function dict(): Format {
  let count = 0;
  return (flows, style) =>
    flows
      .map((flow) => {
        const lines = flowColumns(flow, style).map(([title, text]) => `${title.padStart(11)}: ${text}\n`);
        return (count++ === 0 ? '' : '------------\n') + lines.join('');
      })
      .join('');
}

/** Returns the table format. Flows are printed as they arrive, so a column grows when a later flow needs more room. */
function table(): Format {
  let widths: number[] = [];
  return (flows, style) => {
    const rows = flows.map((flow) => flowColumns(flow, style).map(([, text]) => text));
    const titles = flows[0] === undefined ? undefined : flowColumns(flows[0], style).map(([title]) => title);
    if (titles !== undefined && titles.length !== widths.length) {
      rows.unshift(titles);
      widths = titles.map(() => 0);
    }
    for (const row of rows) widths = widths.map((width, at) => Math.max(width, row[at]?.length ?? 0));
    const line = (row: string[]): string => row.map((text, at) => text.padEnd(widths[at] ?? 0)).join('   ');
    return rows.map((row) => `${line(row).trimEnd()}\n`).join('');
  };
}

/** Returns a line in Hubble's shape, with weir's own record under the key `weir`. */
export function jsonLine(weir: api.Flow | api.Lost): string {
  const hubble =
    weir.type === 'lost'
      ? { lost_events: { source: 'HUBBLE_RING_BUFFER', num_events_lost: String(weir.count) } }
      : { flow: toHubbleFlow(weir), node_name: weir.node, time: weir.time };
  return `${visible(JSON.stringify({ ...hubble, weir }))}\n`;
}

export function createFormat(name: 'compact' | 'dict' | 'table'): Format {
  if (name === 'compact')
    return (flows, style) => flows.map((flow) => `${visible(compactLine(flow, style))}\n`).join('');
  return name === 'dict' ? dict() : table();
}
