/**
 * Tells the user what a container was denied, and how to allow it. The reports of `weir run` and `weir report` show
 * this, and `weir allow --ask` offers it.
 *
 * The input is a flow. The result is a `Denial`: what the container has tried, and which entry of its Docker label
 * `weir.egress` would allow it, such as `pypi.org:443`, or why none would. The container chooses most of the texts,
 * such as names and paths, so they are clipped here, and denial-text.ts escapes them.
 */
// past the index: loading the index would delay `weir run`
import { inCluster } from '../../../base/command/in-cluster.ts';
import {
  DROP_INTERNAL_NETWORK,
  DROP_NAME_LIMIT,
  DROP_POLICY_DENY,
  HOST_DROP_REASONS,
  POLICY_DROP_REASONS,
  REASON_NOT_TLS,
} from '../../../base/core/drop-reasons.ts';
import type { api } from '../../../base/core/index.ts';
import {
  addressText,
  askedName,
  denyingEntry,
  findAllowance,
  isAttempt,
  isDnsName,
  lacksRule,
  NO_SSH,
} from '../../../policy/advice/allowance.ts';
import { hostEntity, labelValues, nameSelector } from '../../../policy/advice/peers.ts';
import { ruleHome } from '../../../policy/advice/rule-home.ts';
import { operationWords } from '../../../policy/requests/operations.ts';

export interface Denial {
  kind: 'dns' | 'connection' | 'tls' | 'request';
  /** A DNS name, a container or an address. */
  name: string;
  port?: number;
  /** The protocol of a connection, such as tcp or udp. */
  protocol?: string;
  method?: string;
  /** The path of a request, without the query. */
  path?: string;
  /** What the request's body does, as in `push main`. */
  operations?: string;
  /** Set if `--deny` or a preset refuses it on purpose, and for a sandbox's SSH to GitHub or GitLab. */
  isExpected?: true;
  /** The entry of `weir.egress` that would allow it. Absent if none would. */
  allow?: string;
  /** What that entry allows besides. Absent if nothing. */
  alsoOpens?: string[];
  /** An entry that also holds if the number in the host's name changes, and what it allows besides. */
  offer?: { allow: string; alsoOpens: string };
  /** The reason why no entry would allow it. */
  reason?: string;
  /** A line about the entry that was probably meant to allow it: how weir reads that entry, and how to correct it. */
  hint?: string;
}

type Remedy = Pick<Denial, 'allow' | 'alsoOpens' | 'reason' | 'isExpected'>;

/**
 * The drop reasons that count as denials. Other drops are left out: either no policy has caused them, or they are
 * temporary, and the client's next packet passes.
 */
const DENIAL_REASONS = new Set([
  ...POLICY_DROP_REASONS,
  ...HOST_DROP_REASONS,
  DROP_INTERNAL_NETWORK,
  DROP_NAME_LIMIT,
]);
const ONLY_TLS = `${REASON_NOT_TLS}; for another protocol such as SSH, add --no-inspect all, and allow the name and port without a request`;
/** Matches an entry that ends with operations, as in `github.com:443 /a/git-receive-pack push main`. */
const HAS_OPERATIONS = /\s\S+\s+[a-z]+(\s|$)/;
const MAX_NAME = 253;
const MAX_PATH = 200;
const MAX_METHOD = 20;
const MAX_HINT = 500;

function clip(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

/** Returns the name that the client has requested, or else that of the destination. */
export function destinationName(flow: api.Flow): string {
  const { destination } = flow;
  const { containerName, dnsNames, ip } = destination;
  const asked = askedName(flow);
  if (asked !== undefined) return clip(asked, MAX_NAME);
  if (isToLocalhost(flow) || (HOST_DROP_REASONS.has(flow.reasonCode) && ip === '127.0.0.1'))
    return 'localhost';
  if (containerName !== undefined) return inCluster(containerName, destination);
  return hostEntity(destination) ?? dnsNames?.find(isDnsName) ?? addressText(ip);
}

/**
 * Whether a flow is a connection or a request that weir has relayed to the host's loopback device, for the label
 * `weir.localhost`.
 */
export function isToLocalhost({ type, verdict, destination }: api.Flow): boolean {
  const isRelayed = type === 'l7' || (type === 'policy-verdict' && verdict === 'allowed');
  return isRelayed && ['127.0.0.1', '::1'].includes(destination.ip);
}

/** Returns how to get the key for a site that answers nothing without one, unless the flow's request has got a secret. */
export function missingKey(name: string, { request }: api.Flow): string | undefined {
  if (name !== 'npm.pkg.github.com' || (request?.kind === 'http' && request.secrets?.length))
    return undefined;
  return "it needs a token with read:packages: run sudo weir secret set github-npm --for @github-npm, then add --secret github-npm --allow 'pkg-npm.githubusercontent.com:443 GET|HEAD'";
}

/** Describes a denied flow and what would allow it. Returns undefined for any other flow. */
export function describeDenial(flow: api.Flow): Denial | undefined {
  const { verdict, reasonCode, type, hint } = flow;
  const isDropped = verdict === 'dropped' && DENIAL_REASONS.has(reasonCode) && isAttempt(flow);
  if (type === 'l7' ? verdict !== 'denied' : !isDropped) return undefined;
  const attempt = type === 'l7' ? describeRequest(flow) : describePacket(flow);
  const text = hint ?? missingKey(attempt.name, flow);
  return { ...attempt, ...findRemedy(flow), ...(text !== undefined && { hint: clip(text, MAX_HINT) }) };
}

function describePacket(flow: api.Flow): Denial {
  if (flow.dnsName !== undefined) return { kind: 'dns', name: clip(flow.dnsName, MAX_NAME) };
  const { port } = flow.destination;
  const protocol = flow.protocol.toLowerCase();
  return { kind: 'connection', name: destinationName(flow), ...(port !== undefined && { port }), protocol };
}

/**
 * Returns the entry that would allow a denied flow, or why no entry of the container would. The flow's `ruleLabels` say
 * where the deciding rules were declared, as in `weir:from=network NAME …`.
 */
function findRemedy(flow: api.Flow): Remedy {
  const entry = denyingEntry(flow);
  if (entry !== undefined) return entryRemedy(flow, entry);
  if (HOST_DROP_REASONS.has(flow.reasonCode))
    return { reason: 'the host firewall denies it; see weir help guides/host-firewall' };
  if (flow.reasonCode === DROP_POLICY_DENY)
    return { reason: `a deny rule matches ${flow.ruleLabels.join(', ')}`.trim() };
  if (!lacksRule(flow)) return { reason: isOtherProtocol(flow) ? ONLY_TLS : flow.reason };
  if (flow.direction === 'ingress') return { reason: ingressReason(flow) };
  if (isOnlyByNetwork(flow)) return { reason: 'the option weir.egress of the network denies it' };
  const { item, alsoOpens, reason = '' } = findAllowance(flow, 'egress', nameSelector);
  if (reason === NO_SSH) return { reason, isExpected: true };
  return item === undefined ? { reason } : { allow: item, ...(alsoOpens.length > 0 && { alsoOpens }) };
}

function isOnlyByNetwork({ ruleLabels }: api.Flow): boolean {
  const hasOrigin = (start: string): boolean =>
    ruleLabels.some((label) => label.startsWith(`weir:from=${start}`));
  return hasOrigin('network ') && !hasOrigin('weir.egress=');
}

function ingressReason({ destination, ruleLabels }: api.Flow): string {
  const isProtected = ruleHome(destination.labels, 'ingress', ruleLabels) === 'review';
  return `the ingress rules of the destination deny it${isProtected ? '; run weir review' : ''}`;
}

/**
 * Explains a denial by an entry of `--deny` or of a preset, which normally counts as expected. The exception is an
 * entry that names operations, such as a git push, for a request whose body the proxy could not read: that request only
 * might match the entry.
 */
function entryRemedy({ request, ruleLabels }: api.Flow, entry: string): Remedy {
  const problem = request?.kind === 'http' && HAS_OPERATIONS.test(entry) ? request.bodyProblem : undefined;
  if (problem !== undefined) return { reason: `it may match --deny '${entry}': ${problem}` };
  const [preset] = labelValues(ruleLabels, 'weir:from=preset');
  const reason = preset === undefined ? `it matches --deny '${entry}'` : `it is unwanted in ${preset}`;
  return { reason, isExpected: true };
}

/** Returns whether a flow is a connection that does not speak TLS, on a port whose rules are for TLS. */
export function isOtherProtocol({ request, reason }: api.Flow): boolean {
  return request?.kind === 'tls' && reason === REASON_NOT_TLS;
}

/** Describes the request or handshake of a flow, without a remedy. */
export function describeRequest(flow: api.Flow): Denial {
  const { request, destination } = flow;
  const site = { name: destinationName(flow), port: destination.port ?? 0 };
  if (request?.kind !== 'http') return { kind: request?.kind === 'tls' ? 'tls' : 'request', ...site };
  const path = clip(request.path.replace(/[?#].*/s, ''), MAX_PATH);
  const operations = clip(operationWords(request.operations ?? []), MAX_HINT);
  return {
    kind: 'request',
    ...site,
    method: clip(request.method, MAX_METHOD),
    path,
    ...(operations !== '' && { operations }),
  };
}
