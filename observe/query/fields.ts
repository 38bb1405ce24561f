/**
 * Defines what a user can filter by in `weir observe` and in clients of Hubble, Cilium's tool for flows, whose fields
 * these follow. In Hubble's terms, a `Pod` is also a container, and a `Workload` a Compose service.
 *
 * Each field is a function that turns one value into a test of flows, or throws UserError. For example,
 * `FIELDS.destinationPort('53')` matches the flows to port 53. filter.ts combines the tests.
 */
import {
  asciiName,
  type api,
  cidrContains,
  DROP_REASONS,
  parseCidr,
  POLICY_DROP_REASONS,
  tryAddress,
} from '../../base/core/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { barePodName, peerClusterName, workloadKind } from '../peer-names.ts';
import { globTest, invalidValue, patternTest } from './text-match.ts';

/** The three forms of a term in a label selector: `!old`, `app=web` and `env in (a,b)`. */
const PRESENCE = /^(!?) *([^\s=!(),]+)$/;
const COMPARISON = /^([^\s=!(),]+) *(!=|==?)([^()]*)$/;
const SET = /^([^\s=!(),]+) +(in|notin) *\(([^()]*)\)$/i;

export type FlowTest = (flow: api.Flow) => boolean;
export type FieldName = keyof api.FlowFilter;
type Field = (value: string) => FlowTest;
type PeerField = (value: string) => (peer: api.FlowPeer, flow: api.Flow) => boolean;

/** Looks a word up in `choices`, in any letter case. Throws an error that says that the word is not `what`. */
function choose<T>(value: string, what: string, choices: Readonly<Record<string, T>>, hint?: string): T {
  const names = Object.keys(choices);
  const found = names.find((name) => name.toLowerCase() === value.toLowerCase());
  if (found === undefined) throw invalidValue(value, what, hint ?? `write one of ${names.join(', ')}`);
  return choices[found]!;
}

function numberUpTo(most: number, value: string): number | undefined {
  return /^\d{1,10}$/.test(value) && Number(value) <= most ? Number(value) : undefined;
}

/**
 * Returns a field that matches PROJECT/START-OF-NAME. Without a slash, the project is `default`, which means none. An
 * empty project, as in `/web`, matches all.
 */
function named(nameOf: (peer: api.FlowPeer) => string | undefined): PeerField {
  return (value) => {
    const slash = value.indexOf('/');
    const project = slash < 0 ? 'default' : value.slice(0, slash).toLowerCase();
    const start = value.slice(slash + 1).toLowerCase();
    return (peer) =>
      nameOf(peer)?.toLowerCase().startsWith(start) === true &&
      (project === '' || project === (peer.composeProject?.toLowerCase() ?? 'default'));
  };
}

/** The fields for one end. Each exists twice, for example as `sourceIp` and `destinationIp`. */
const PEER = {
  Ip: (value) => {
    const address = tryAddress(value.split('/')[0] ?? '');
    if (address === undefined) throw invalidValue(value, 'an address', 'write 10.0.0.1 or 10.0.0.0/8');
    if (!value.includes('/')) return ({ ip }) => ip === address;
    const cidr = parseCidr(value);
    return ({ ip }) => tryAddress(ip) !== undefined && cidrContains(cidr, ip);
  },
  Pod: named(barePodName),
  Service: named((peer) => peer.serviceName),
  Fqdn: (given) => {
    const value = asciiName(given);
    if (!/^[\w*.-]+$/.test(value)) throw invalidValue(value, 'a DNS name', 'write api.test or "*.test"');
    const test = globTest(value.replace(/\.$/, ''));
    return ({ dnsNames }) => dnsNames?.some(test) === true;
  },
  Label: (value) => {
    const test = selectorTest(value);
    return ({ labels }) => test(labels);
  },
  Port: (value) => {
    const wanted = numberUpTo(65_535, value);
    if (wanted === undefined) throw invalidValue(value, 'a port', 'write a number from 0 to 65535');
    return ({ port }) => port === wanted;
  },
  Workload: (value) => {
    const [name, kind = ''] = value.toLowerCase().split('/').toReversed();
    return (peer) =>
      peer.composeService?.toLowerCase() === name && ['', workloadKind(peer).toLowerCase()].includes(kind);
  },
  Identity: (value) => {
    const hint = `write a number or one of ${Object.keys(RESERVED).join(', ')}`;
    const wanted = numberUpTo(2 ** 32 - 1, value) ?? choose(value, 'an identity', RESERVED, hint);
    return ({ identity }) => identity === wanted;
  },
  ClusterName: (value) => {
    if (value === '*') return ({ cluster }) => cluster !== undefined;
    if (!/^[\w.-]+$/.test(value))
      throw invalidValue(value, 'the name of a cluster', 'write us, or "*" for each other one');
    const wanted = value.toLowerCase();
    return (peer, flow) => peerClusterName(peer, flow) === wanted;
  },
} satisfies Record<string, PeerField>;

function peerFields<Side extends 'source' | 'destination'>(
  side: Side,
): Record<`${Side}${keyof typeof PEER}`, Field> {
  const fields = Object.entries<PeerField>(PEER).map(([name, compile]): [string, Field] => [
    side + name,
    (value) => {
      const test = compile(value);
      return (flow) => test(flow[side], flow);
    },
  ]);
  return Object.fromEntries(fields) as Record<`${Side}${keyof typeof PEER}`, Field>;
}

/** The test for values that Hubble knows, and that no flow of weir has. */
const never: FlowTest = () => false;
const isForwarded: FlowTest = ({ verdict }) => verdict === 'forwarded' || verdict === 'allowed';
const isDropped: FlowTest = ({ verdict }) => verdict === 'dropped' || verdict === 'denied';
const isAudited: FlowTest = ({ verdict, egress }) => verdict === 'audited' || egress?.verdict === 'audited';

const VERDICTS = {
  FORWARDED: isForwarded,
  ALLOWED: isForwarded,
  DROPPED: isDropped,
  DENIED: isDropped,
  AUDIT: isAudited,
  AUDITED: isAudited,
  REDIRECTED: never,
  ERROR: never,
  TRACED: never,
  TRANSLATED: never,
};

const DROP_CODES = Object.fromEntries(
  Object.entries(DROP_REASONS).map(([code, [name]]) => [name, Number(code)]),
);

const TYPES: Record<string, FlowTest> = {
  drop: ({ type }) => type === 'drop',
  // Hubble has two flows for a denial, a verdict and a drop; weir has one
  'policy-verdict': ({ type, reasonCode }) =>
    type === 'policy-verdict' || (type === 'drop' && POLICY_DROP_REASONS.has(reasonCode)),
  trace: ({ type }) => type === 'trace',
  l7: ({ type }) => type === 'l7' || type === 'dns',
  dns: ({ type }) => type === 'dns',
  capture: never,
  'trace-sock': never,
};

const PROTOCOLS: Record<string, FlowTest> = {
  tcp: ({ protocol }) => protocol === 'TCP',
  udp: ({ protocol }) => protocol === 'UDP',
  sctp: ({ protocol }) => protocol === 'SCTP',
  icmp: ({ protocol }) => protocol.startsWith('ICMP'),
  icmpv4: ({ protocol }) => protocol === 'ICMPv4',
  icmpv6: ({ protocol }) => protocol === 'ICMPv6',
  igmp: ({ protocol }) => protocol === '2',
  vrrp: ({ protocol }) => protocol === '112',
  http: ({ request }) => request?.kind === 'http',
  grpc: ({ request }) => request?.kind === 'http' && request.protocol === 'gRPC',
  kafka: ({ request }) => request?.kind === 'kafka',
  tls: ({ request }) => request?.kind === 'tls',
  dns: ({ dns, dnsName }) => dns !== undefined || dnsName !== undefined,
};

const TCP_FLAGS = Object.fromEntries(
  ['FIN', 'SYN', 'RST', 'PSH', 'ACK', 'URG', 'ECE', 'CWR', 'NS'].map((flag) => [flag, flag]),
);

function http(test: (request: api.FlowHttp) => boolean): FlowTest {
  return ({ request }) => request?.kind === 'http' && test(request);
}

export const FIELDS: Record<FieldName, Field> = {
  ...peerFields('source'),
  ...peerFields('destination'),
  // A refused query has no destination address for its name, so match the queried name instead.
  destinationFqdn: (value) => {
    const test = PEER.Fqdn(value);
    return ({ destination, dnsName }) =>
      test(dnsName === undefined ? destination : { ...destination, dnsNames: [dnsName] });
  },
  verdict: (value) => choose(value, 'a verdict', VERDICTS, 'write FORWARDED, DROPPED or AUDIT'),
  eventType: (value) => {
    const [name = '', detail] = value.toLowerCase().split(':');
    const test = choose(name, 'a type of flow', TYPES, 'write drop, policy-verdict, l7 or dns');
    if (detail === undefined) return test;
    return (flow) => test(flow) && (flow.reason === detail || String(flow.reasonCode) === detail);
  },
  protocol: (value) => choose(value, 'a protocol', PROTOCOLS),
  reply: (value) => {
    const wanted = choose(value, 'a truth value', { true: true, false: false });
    return ({ ctState }) => (ctState === 'reply') === wanted;
  },
  encrypted: (value) => {
    const wanted = choose(value, 'a truth value', { true: true, false: false });
    return ({ encrypted = false }) => encrypted === wanted;
  },
  dnsQuery: (value) => {
    const test = patternTest(value, true);
    return ({ dns, dnsName }) => {
      const name = dns?.query ?? dnsName;
      // Hubble's names end with a dot
      return name !== undefined && (test(name) || test(`${name}.`));
    };
  },
  httpStatusCode: (value) => {
    if (!/^[1-5](\d\d|\d?\+)$/.test(value))
      throw invalidValue(value, 'an HTTP status', 'write 404, or 4+ for all that start with 4');
    const start = value.replace('+', '');
    return http(({ status }) => String(status).startsWith(start));
  },
  httpMethod: (value) => http(({ method }) => method.toUpperCase() === value.toUpperCase()),
  httpPath: (value) => {
    const test = patternTest(value);
    return http(({ path }) => test(path.split('?', 1)[0] ?? ''));
  },
  httpUrl: (value) => {
    const test = patternTest(value);
    // A request inside TLS is shown with https. It also matches with http, which existing filters rely on.
    return http(({ host, path, serverName }) => {
      if (!path.startsWith('/')) return test(path);
      return test(`http://${host}${path}`) || (serverName !== undefined && test(`https://${host}${path}`));
    });
  },
  httpHeader: (value) => {
    const [, name = '', wanted] = /^([^:]*)(?::(.*))?$/s.exec(value) ?? [];
    const key = name.trim().toLowerCase();
    const matches = (header: string): boolean =>
      header.split(':', 1)[0]?.toLowerCase() === key &&
      (wanted === undefined || header.slice(key.length + 1).trim() === wanted.trim());
    return http(({ headers }) => headers?.some(matches) === true);
  },
  tcpFlags: (value) => {
    const wanted = value.split(',').map((flag) => choose(flag.trim(), 'a TCP flag', TCP_FLAGS));
    return ({ tcpFlags }) => wanted.every((flag) => tcpFlags?.includes(flag));
  },
  nodeName: (value) => {
    // Hubble may put the name of a cluster first; all flows are from this one
    const test = globTest(value.slice(value.indexOf('/') + 1) || '*');
    return ({ node }) => node !== undefined && test(node);
  },
  ipVersion: (value) => {
    const isSix = choose(value.replace(/^(ip)?v/i, ''), 'an IP version', { 4: false, 6: true });
    return ({ source }) => source.ip.includes(':') === isSix;
  },
  trafficDirection: (value) => {
    const wanted = choose(value, 'a direction', { ingress: 'ingress', egress: 'egress' });
    return ({ direction }) => direction === wanted;
  },
  dropReasonDesc: (value) => {
    const hint = 'write its number, or a name such as POLICY_DENIED';
    const code =
      numberUpTo(255, value) ?? choose(value.replace(/[ -]/g, '_'), 'a drop reason', DROP_CODES, hint);
    return (flow) => isDropped(flow) && flow.reasonCode === code;
  },
  interface: (value) => (flow) => flow.interface === value,
  process: (value) => {
    const test = globTest(value);
    return ({ source: { process } }) => process !== undefined && test(process.command);
  },
};

type LabelsTest = (labels: readonly string[]) => boolean;

/**
 * Returns the test for a label. A label is SOURCE:KEY=VALUE, such as `container:app=web`. A key without a source, or with
 * `any` or `k8s`, stands for that key of every source.
 */
function hasLabel(key: string, values?: string[]): LabelsTest {
  const wanted = key.replace(/^(any|k8s):/, '');
  return (labels) =>
    labels.some((label) => {
      const at = label.startsWith(wanted) && wanted.includes(':') ? 0 : label.indexOf(':') + 1;
      if (!label.startsWith(wanted, at)) return false;
      const rest = label.slice(at + wanted.length);
      return (rest === '' || rest[0] === '=') && (values?.includes(rest.slice(1)) ?? true);
    });
}

function termTest(term: string): LabelsTest | undefined {
  const [, not, name] = PRESENCE.exec(term) ?? [];
  const [, key = name, operator = not, list] = COMPARISON.exec(term) ?? SET.exec(term) ?? [];
  if (key === undefined) return undefined;
  const has = hasLabel(
    key,
    list?.split(',').map((value) => value.trim()),
  );
  return /^(!|notin)/i.test(operator ?? '') ? (labels) => !has(labels) : has;
}

/** Parses a selector of labels in the syntax of Kubernetes: `app=web,tier!=test,env in (a,b),!old`. */
export function selectorTest(selector: string): LabelsTest {
  const tests = selector.split(/,(?![^()]*\))/).map((term) => {
    const test = termTest(term.trim());
    if (test !== undefined) return test;
    throw invalidValue(selector, 'a label selector', 'write app=web, app!=web, app, !app or "app in (a,b)"');
  });
  return (labels) => tests.every((test) => test(labels));
}
