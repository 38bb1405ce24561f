/**
 * Finds out whether something that was denied has been allowed since, so that the page offers no stale advice.
 *
 * An "attempt" is what a client has tried: a connection to one port of a server, one request, or the lookup of one name.
 * A denial counts as allowed if the same attempt has passed after its newest denial, or if a later trace of the policy
 * allows it (trace-request.ts). For example, a denied `GET /admin` stays denied if `GET /` passes on the same port. In
 * doubt, a denial stays a denial, so a change of the rules ends each proof. The history's totals prove nothing, because an older connection raises them too.
 */
import type { api } from '../../base/core/index.ts';
// past the index: the index needs Node.js
import { lacksRule } from '../../policy/advice/allowance.ts';
import { refusedName } from '../../policy/advice/peers.ts';
import { flowOutcome, isPolicyDenial } from './flow-text.ts';
import { keep } from './keep.ts';
import { flowParties } from './party.ts';

const MAX_ATTEMPTS = 10_000;
/** An audited query is answered, and the answer is an allowed flow. It arrives within this time. */
const ANSWER_MS = 10_000;

/** What shows that a denial no longer applies, and when. */
export interface Proof {
  by: 'traffic' | 'trace';
  ms: number;
}

interface Attempt {
  /** Only what happens after this time, which is that of the newest denial, is a proof. */
  deniedMs: number;
  /** The newest flow that has passed. */
  passed?: api.Flow;
  /** The newest connection that went to a proxy. It has passed once the proxy allows one of its requests. */
  proxied?: api.Flow;
  /** The time of the first trace that has allowed it. */
  tracedMs?: number | undefined;
  /** The revision of the rules at the newest trace. */
  tracedRevision?: number;
  /** The address of the server in the newest trace. */
  tracedIp?: string;
  /** Set once a denial has followed such a trace, which therefore does not describe this attempt. */
  isTraceWrong?: boolean;
}

/** Returns the parts of a flow's request that rules can match, as a value for JSON. */
export function requestKey({ request, icmp }: api.Flow): unknown {
  if (request?.kind === 'http') {
    const { method, host, path, serverName, headers, operations, bodyProblem } = request;
    return [method, host, path, serverName, headers, operations, bodyProblem];
  }
  if (request?.kind === 'kafka')
    return [request.apiKey, request.apiVersion, request.clientID, request.topics];
  return request?.serverName ?? icmp?.type;
}

/** Returns the key of an attempt with the client and server of a flow. `request` is undefined for the connection itself. */
function targetKey(flow: api.Flow, request: unknown): string {
  const [from, to] = flowParties(flow);
  // all outside clients are one party, but rules tell them apart
  const client = from.kind === 'outside' ? [flow.source.ip, flow.source.hidden] : from.id;
  const name = refusedName(flow) ?? flow.dns?.query;
  return JSON.stringify([client, name ?? [to.id, flow.protocol, flow.destination.port, request]]);
}

const keys = new WeakMap<api.Flow, string>();

function attemptKey(flow: api.Flow): string {
  if (!keys.has(flow)) keys.set(flow, targetKey(flow, requestKey(flow)));
  return keys.get(flow)!;
}

const isAudited = ({ verdict, egress }: api.Flow): boolean =>
  verdict === 'audited' || egress?.verdict === 'audited';

/** Whether a flow shows that its attempt has passed the policies of client and server. */
function hasPassed({ type, destination, node, ctState, dns }: api.Flow): boolean {
  if (type === 'dns') return dns !== undefined && dns.addresses.length > 0;
  // the server's host makes the final decision
  const isFinal = (destination.node ?? node) === node && destination.cluster === undefined;
  return isFinal && (type === 'l7' || (type === 'policy-verdict' && ctState === 'new'));
}

/** Whether a proof for an address holds for a denial. A deny rule may cover only one of the addresses of a name. */
function coversAddress(ip: string | undefined, denial: api.Flow): boolean {
  const isToSite = flowParties(denial)[1].kind === 'outside' && refusedName(denial) === undefined;
  return !isToSite || lacksRule(denial) || ip === denial.destination.ip;
}

/** Whether `passed` has overcome the obstacle of `denial`. Both are flows of the same attempt. */
function overcomes(passed: api.Flow, denial: api.Flow): boolean {
  if (denial.direction === 'ingress' && passed.direction !== 'ingress') return false;
  if (!coversAddress(passed.destination.ip, denial)) return false;
  // a flow lacks parts of its request, such as the values of headers, so the rules must have changed
  const rules = ({ policyRevision, source, destination }: api.Flow): string =>
    `${policyRevision} ${source.identity} ${destination.identity}`;
  return denial.request === undefined || rules(passed) !== rules(denial);
}

export class AllowedSince {
  readonly #attempts = new Map<string, Attempt>();
  #revision = 0;

  /** Notes the revision of the rules that is in force. */
  setRevision(revision: number): void {
    this.#revision = revision;
  }

  /** Whether only a trace can tell if today's rules allow a denied flow. */
  needsTrace(denial: api.Flow): boolean {
    const isOutdated = isPolicyDenial(denial) && this.#isOutdated(denial);
    return isOutdated && this.#attempts.get(attemptKey(denial))?.tracedRevision !== this.#revision;
  }

  /** Notes a flow with any verdict. Flows may come in any order, and more than once. */
  add(flow: api.Flow): void {
    const ms = Date.parse(flow.time);
    if (isAudited(flow) || flowOutcome(flow) === 'denied') {
      const attempt = this.#attempt(flow);
      const isAnswered = isAudited(flow) && refusedName(flow) !== undefined;
      attempt.deniedMs = Math.max(attempt.deniedMs, ms + (isAnswered ? ANSWER_MS : 0));
      if (ms >= (attempt.tracedMs ?? Infinity)) attempt.isTraceWrong = true;
    } else if (hasPassed(flow)) {
      this.#addPassed(flow);
    }
  }

  /** Notes the verdict of a trace, at the time `ms`, for the attempt of a denial. */
  addTrace(denial: api.Flow, verdict: api.TraceResult['verdict'] | undefined, ms: number): void {
    const attempt = this.#attempt(denial);
    attempt.tracedMs = verdict === 'allowed' ? (attempt.tracedMs ?? ms) : undefined;
    attempt.tracedIp = denial.destination.ip;
    attempt.tracedRevision = this.#revision;
    // the trace of a lookup guesses the port, and that of a request lacks its headers, so these cannot refute traffic
    const isExact = denial.request === undefined && refusedName(denial) === undefined;
    if (isExact && (verdict === 'denied' || verdict === 'audited'))
      attempt.deniedMs = Math.max(attempt.deniedMs, ms);
  }

  /** Returns what shows that a denied or audited flow would pass now, or undefined if nothing does. */
  proof(denial: api.Flow): Proof | undefined {
    const attempt = isPolicyDenial(denial) ? this.#attempts.get(attemptKey(denial)) : undefined;
    if (attempt === undefined) return undefined;
    const { passed, tracedMs = 0, tracedIp, tracedRevision, isTraceWrong } = attempt;
    const deniedMs = Math.max(attempt.deniedMs, Date.parse(denial.time));
    if (
      passed &&
      !this.#isOutdated(passed) &&
      Date.parse(passed.time) > deniedMs &&
      overcomes(passed, denial)
    )
      return { by: 'traffic', ms: Date.parse(passed.time) };
    const isTraced = tracedMs > Date.parse(denial.time) && coversAddress(tracedIp, denial);
    return isTraced && tracedRevision === this.#revision && !isTraceWrong
      ? { by: 'trace', ms: tracedMs }
      : undefined;
  }

  #isOutdated({ policyRevision }: api.Flow): boolean {
    return policyRevision < this.#revision;
  }

  #addPassed(flow: api.Flow): void {
    const attempt = this.#attempt(flow);
    if (flow.proxied === true && flow.request === undefined) attempt.proxied = flow;
    else if (flow.time > (attempt.passed?.time ?? '')) attempt.passed = flow;
    if (flow.request === undefined) return;
    const connection = this.#attempts.get(targetKey(flow, undefined));
    const { source } = connection?.proxied ?? {};
    if (source?.ip === flow.source.ip && source.port === flow.source.port)
      connection!.passed = connection!.proxied!;
  }

  #attempt(flow: api.Flow): Attempt {
    const key = attemptKey(flow);
    const attempt = this.#attempts.get(key) ?? { deniedMs: 0 };
    keep(this.#attempts, key, attempt, MAX_ATTEMPTS);
    return attempt;
  }
}
