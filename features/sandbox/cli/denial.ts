/** Turns a denied flow into the narrowest item of `weir.egress` that allows it. A container chooses most of these texts. */
// past the index: loading the index would delay `weir run`
import {
  DROP_DNS_NAME,
  DROP_INTERNAL_NETWORK,
  DROP_NAME_LIMIT,
  DROP_POLICY_DENIED,
  DROP_POLICY_DENY,
  POLICY_DROP_REASONS,
} from '../../../base/core/drop-reasons.ts';
import type { api } from '../../../base/core/index.ts';
import { inCluster } from '../../../base/command/in-cluster.ts';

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
const HTTPS = 443;
const MAX_NAME = 253;
const MAX_PATH = 200;
const MAX_METHOD = 20;
const MAX_HINT = 500;
const SITE = /^([a-z\d_][-a-z\d_]*\.)+[a-z][-a-z\d]*$/;
const METHOD =
  /^(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|TRACE|QUERY|PROPFIND|PROPPATCH|MKCOL|COPY|MOVE|LOCK|UNLOCK|REPORT)$/;
/** The reasons of requests that only lack a rule. */
const LACKS_RULE = /^(Policy denied|the path has an encoded slash)/;
/** Stands for a credential in flows. */
const HIDDEN = '[secret]';

function clip(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}

function isSite(name: string): boolean {
  return name.length <= MAX_NAME && SITE.test(name) && !name.endsWith('.weir');
}

/** Returns the destination as a peer of `weir.egress`. */
function peerOf(peer: api.FlowPeer): string {
  const { containerName, dnsNames, labels, ip } = peer;
  if (containerName !== undefined) {
    const needsKey = /[./]|^(\d+|world|host|remote-node|cluster|all|none)$/.test(containerName);
    return inCluster(needsKey ? `weir:name=${containerName}` : containerName, peer);
  }
  const entity = ['host', 'remote-node'].find((each) => labels.includes(`reserved:${each}`));
  return entity ?? dnsNames?.find(isSite) ?? (ip.includes(':') ? `[${ip}]` : ip);
}

/** Returns the name that the client has asked for, or else the peer. */
export function nameOf({ request, destination }: api.Flow): string {
  const peer = peerOf(destination);
  if (request === undefined || request.kind === 'kafka') return peer;
  const asked = request.serverName || (request.kind === 'http' && isSite(peer) ? request.host : '');
  const name = asked.toLowerCase().replace(/\.?(:\d+)?$/, '');
  return name === '' ? peer : clip(name, MAX_NAME);
}

/** Returns undefined for a flow that is no denial. */
export function denialOf(flow: api.Flow): Denial | undefined {
  const denial = withRemedy(flow);
  return denial && flow.hint !== undefined ? { ...denial, hint: clip(flow.hint, MAX_HINT) } : denial;
}

function withRemedy(flow: api.Flow): Denial | undefined {
  const { verdict, reasonCode, ctState, type } = flow;
  if (type === 'l7') return verdict === 'denied' ? requestDenial(flow) : undefined;
  if (verdict !== 'dropped' || !DECISIONS.has(reasonCode) || ctState === 'reply') return undefined;
  if (flow.dnsName !== undefined) {
    const name = clip(flow.dnsName, MAX_NAME);
    return { kind: 'dns', name, ...(obstacleOf(flow) ?? lookupRemedy(name)) };
  }
  const { port } = flow.destination;
  const protocol = flow.protocol.toLowerCase();
  const name = nameOf(flow);
  const remedy = obstacleOf(flow) ?? connectionRemedy(name, port, protocol);
  return { kind: 'connection', name, ...(port !== undefined && { port }), protocol, ...remedy };
}

/** Returns what denies a flow whatever the container's own rules say. */
function obstacleOf({ type, reason, reasonCode, direction, ruleLabels }: api.Flow): Remedy | undefined {
  if (reasonCode === DROP_POLICY_DENY)
    return { reason: `a deny rule matches ${ruleLabels.join(', ')}`.trim() };
  const lacksRule =
    type === 'l7' ? LACKS_RULE.test(reason) : [DROP_POLICY_DENIED, DROP_DNS_NAME].includes(reasonCode);
  if (!lacksRule) return { reason };
  return direction === 'ingress' ? { reason: 'the ingress rules of the destination deny it' } : undefined;
}

/** A lookup does not show the port. */
function lookupRemedy(name: string): Remedy {
  if (/\.(in-addr|ip6)\.arpa$/.test(name)) return { reason: 'a reverse lookup, which few programs need' };
  if (isSite(name)) return { allow: `${name}:${HTTPS}` };
  return { reason: 'not the name of a site, or of a container on its network' };
}

function connectionRemedy(name: string, port: number | undefined, protocol: string): Remedy {
  if (!port) return { reason: 'only a rule for all ports allows it' };
  if (port !== HTTPS || !isSite(name)) return { allow: `${name}:${port}/${protocol}` };
  return protocol === 'tcp'
    ? { allow: `${name}:${port}` }
    : { reason: 'QUIC would bypass the SNI check; clients fall back to TCP' };
}

/** Describes the request or handshake of a flow, without a remedy. */
export function requestOf(flow: api.Flow): Denial {
  const { request, destination } = flow;
  const site = { name: nameOf(flow), port: destination.port ?? 0 };
  if (request?.kind !== 'http') return { kind: request?.kind === 'tls' ? 'tls' : 'request', ...site };
  const path = clip(request.path.replace(/[?#].*/s, ''), MAX_PATH);
  return { kind: 'request', ...site, method: clip(request.method, MAX_METHOD), path };
}

function requestDenial(flow: api.Flow): Denial {
  const denial = requestOf(flow);
  return { ...denial, ...(obstacleOf(flow) ?? requestRemedy(denial, peerOf(flow.destination))) };
}

function requestRemedy({ kind, name, port, method, path }: Denial, peer: string): Remedy {
  if (kind === 'tls')
    return isSite(name) && name !== peer
      ? connectionRemedy(name, port, 'tcp')
      : { reason: 'the handshake has no SNI that a rule could allow' };
  if (method === undefined || path === undefined) return { reason: 'no rule allows this Kafka request' };
  if (!isSite(name) && name !== peer) return { reason: 'the host is not the name of a site' };
  if (!METHOD.test(method)) return { reason: 'a rule cannot name this method' };
  if (!path.startsWith('/') || path.length > MAX_PATH || /[^!-~]/.test(path))
    return { reason: 'the path is too long or unusual for an exact rule' };
  return { allow: `${name}:${port} ${method} ${path.split(HIDDEN).map(escape).join('[^/?]+')}` };
}

/** Signs with a meaning in labels, Compose files or shells become `\xHH`. */
function escape(text: string): string {
  return text.replace(/[^-\w/~%@:=&]/g, (sign) =>
    '.+'.includes(sign) ? `\\${sign}` : `\\x${sign.charCodeAt(0).toString(16)}`,
  );
}
