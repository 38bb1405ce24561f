/** Describes the denied flows of a sandbox for its report and for `--ask`. A container chooses most of these texts. */
// past the index: loading the index would delay `weir run`
import { inCluster } from '../../../base/command/in-cluster.ts';
import {
  DROP_INTERNAL_NETWORK,
  DROP_NAME_LIMIT,
  DROP_POLICY_DENY,
  POLICY_DROP_REASONS,
} from '../../../base/core/drop-reasons.ts';
import type { api } from '../../../base/core/index.ts';
import {
  addressText,
  askedName,
  denyingEntry,
  findAllowance,
  isSite,
  lacksRule,
} from '../../../policy/advice/allowance.ts';
import { hostEntity, nameSelector } from '../../../policy/advice/peers.ts';

export interface Denial {
  kind: 'dns' | 'connection' | 'tls' | 'request';
  /** A DNS name, a container or an address. */
  name: string;
  port?: number;
  /** For a connection: tcp, udp, … */
  protocol?: string;
  method?: string;
  /** Without the query. */
  path?: string;
  /** The item of `weir.egress` that allows it. Absent if none would. */
  allow?: string;
  /** Why no item helps. */
  reason?: string;
  /** The item of the label that was probably meant to allow it, and its right spelling. */
  hint?: string;
}

type Remedy = Pick<Denial, 'allow' | 'reason'>;

/** Other drops are no decisions, or the client's next packet passes. */
const DECISIONS = new Set([...POLICY_DROP_REASONS, DROP_INTERNAL_NETWORK, DROP_NAME_LIMIT]);
const MAX_NAME = 253;
const MAX_PATH = 200;
const MAX_METHOD = 20;
const MAX_HINT = 500;

function clip(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

/** Returns the name that the client has asked for, or else that of the destination. */
export function destinationName(flow: api.Flow): string {
  const { destination } = flow;
  const { containerName, dnsNames, ip } = destination;
  const asked = askedName(flow);
  if (asked !== undefined) return clip(asked, MAX_NAME);
  if (isToLocalhost(flow)) return 'localhost';
  if (containerName !== undefined) return inCluster(containerName, destination);
  return hostEntity(destination) ?? dnsNames?.find(isSite) ?? addressText(ip);
}

/** Whether the agent has relayed a connection for `weir.localhost`. */
export function isToLocalhost({ type, verdict, destination }: api.Flow): boolean {
  return type === 'policy-verdict' && verdict === 'allowed' && destination.ip === '127.0.0.1';
}

/** Returns undefined for a flow that is no denial. */
export function describeDenial(flow: api.Flow): Denial | undefined {
  const { verdict, reasonCode, ctState, type, hint } = flow;
  const isDropped = verdict === 'dropped' && DECISIONS.has(reasonCode) && ctState !== 'reply';
  if (type === 'l7' ? verdict !== 'denied' : !isDropped) return undefined;
  const attempt = type === 'l7' ? describeRequest(flow) : describePacket(flow);
  return { ...attempt, ...findRemedy(flow), ...(hint !== undefined && { hint: clip(hint, MAX_HINT) }) };
}

function describePacket(flow: api.Flow): Denial {
  if (flow.dnsName !== undefined) return { kind: 'dns', name: clip(flow.dnsName, MAX_NAME) };
  const { port } = flow.destination;
  const protocol = flow.protocol.toLowerCase();
  return { kind: 'connection', name: destinationName(flow), ...(port !== undefined && { port }), protocol };
}

function findRemedy(flow: api.Flow): Remedy {
  const entry = denyingEntry(flow);
  if (entry !== undefined) return { reason: `it matches --deny '${entry}'` };
  if (flow.reasonCode === DROP_POLICY_DENY)
    return { reason: `a deny rule matches ${flow.ruleLabels.join(', ')}`.trim() };
  if (!lacksRule(flow)) return { reason: flow.reason };
  if (flow.direction === 'ingress') return { reason: 'the ingress rules of the destination deny it' };
  if (
    flow.ruleLabels.some((label) => label.startsWith('weir:from=network ')) &&
    !flow.ruleLabels.some((label) => label.startsWith('weir:from=weir.egress='))
  )
    return { reason: 'the option weir.egress of the network denies it' };
  const { item, reason = '' } = findAllowance(flow, 'egress', nameSelector);
  return item === undefined ? { reason } : { allow: item };
}

/** Describes the request or handshake of a flow, without a remedy. */
export function describeRequest(flow: api.Flow): Denial {
  const { request, destination } = flow;
  const site = { name: destinationName(flow), port: destination.port ?? 0 };
  if (request?.kind !== 'http') return { kind: request?.kind === 'tls' ? 'tls' : 'request', ...site };
  const path = clip(request.path.replace(/[?#].*/s, ''), MAX_PATH);
  return { kind: 'request', ...site, method: clip(request.method, MAX_METHOD), path };
}
