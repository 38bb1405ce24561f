/**
 * Computes the host firewall's part of `weir policy trace`: its verdict for one client on one port of the host, with
 * the reason, such as "host firewall 22/TCP: rule 3 allows it". host-judge.ts evaluates the rules. This file turns the
 * trace's source into a client for it, and applies the firewall's mode (`enforce`, `audit` or `off`). It has no side
 * effects.
 */
import { type api, parseCidr } from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { type HostVerdict, type PolicyContext, PROTOCOLS, resolveTracePeers } from '../../../policy/index.ts';
import { type Client, type HostRules, hostJudge } from './host-judge.ts';
import { policyCidrs, sampleAddress } from './sample-address.ts';
import type { Step } from './steps.ts';

export interface FirewallState extends HostRules {
  mode: 'enforce' | 'audit' | 'off';
  context: PolicyContext;
}

export interface FirewallQuery {
  /** Labels, as in `TraceQuery`. */
  source: readonly string[];
  /**
   * The destination port. If it is absent, the query is for all ports of all protocols. A port with the protocol ANY
   * counts as allowed if the firewall allows it for TCP, UDP or SCTP.
   */
  dport?: api.TracePort | undefined;
  /** Whether a source with `reserved:remote-node` is a container of that host. */
  isMasqueraded?: boolean | undefined;
}

const REASONS: Record<HostVerdict['reason'], (rule: number | undefined) => string> = {
  'no-rules': () => 'no rule turns on default deny',
  always: () => 'control messages are always allowed',
  ssh: () => 'SSH stays open until a rule names port 22',
  weir: () => "weir's own ports stay open",
  allow: (rule) => `rule ${rule} allows it`,
  deny: (rule) => `rule ${rule} denies it`,
  'default-deny': () => 'no rule allows it (default deny)',
};

/** Returns the source in the form that the host firewall matches, or undefined if the source is the host itself. */
function firewallClient(
  state: FirewallState,
  { source, dport, isMasqueraded = false }: FirewallQuery,
): Client | undefined {
  const peer = resolveTracePeers(
    state.compiled,
    { source, destination: ['reserved:host'] },
    state.context,
  ).source;
  if (peer.id === RESERVED.host) return undefined;
  const isClusterHost = peer.id === RESERVED['remote-node'];
  if (!isClusterHost && !source.some((label) => /^(cidr:|fqdn:|reserved:world)/.test(label)))
    return { container: peer };
  const isIpv6 = dport?.protocol === 'ICMPv6' || source.includes('reserved:world-ipv6');
  const text = source.find((label) => label.startsWith('cidr:'))?.slice('cidr:'.length);
  const range = parseCidr(text ?? (isIpv6 ? '::/0' : '0.0.0.0/0'));
  return {
    source: sampleAddress(range, policyCidrs(state.policy)) ?? range.address,
    isClusterHost,
    isMasqueraded,
  };
}

function verdictFor(state: FirewallState, client: Client, dport: FirewallQuery['dport']): HostVerdict {
  const judge = hostJudge(state, client);
  if (dport === undefined) return judge({ protocol: 0, port: 0 });
  const verdicts = PROTOCOLS[dport.protocol].map((protocol) => judge({ protocol, port: dport.port }));
  return verdicts.find(({ allowed }) => allowed) ?? verdicts[0]!;
}

/** Returns the verdict of the host firewall, with its reason. Throws the same errors as `trace` for invalid labels. */
export function traceFirewall(state: FirewallState, query: FirewallQuery): Step {
  const { policy, mode } = state;
  const title = `host firewall ${query.dport ? `${query.dport.port}/${query.dport.protocol}` : 'any port'}`;
  const client = firewallClient(state, query);
  if (!policy.isEnforced) return { verdict: 'none', reason: `${title}: no rule selects the host` };
  if (client === undefined) return { verdict: 'none', reason: `${title}: the host always reaches itself` };
  const { allowed, reason, rule } = verdictFor(state, client, query.dport);
  const why = `${title}: ${REASONS[reason](rule)}`;
  if (mode === 'off')
    return {
      verdict: 'none',
      reason: allowed ? `${why}, and its mode is off` : `${why}; allowed because its mode is off`,
    };
  const labels = policy.rules.find(({ number }) => number === rule)?.rule.labels ?? [];
  const matched: api.TraceMatch[] =
    rule === undefined ? [] : [{ direction: 'ingress', rule, labels, verdict: allowed ? 'allow' : 'deny' }];
  if (allowed) return { verdict: 'allowed', reason: why, matched };
  return mode === 'audit'
    ? { verdict: 'audited', reason: `${why}; allowed because its mode is audit`, matched }
    : { verdict: 'denied', reason: why, matched };
}
