/**
 * Decides what weir's Kafka proxy does with a request, to enforce rules such as "may only produce to the topic
 * `orders`". It has no state and does no I/O. A `Slot` has the rules of a connection: the client's (egress) and the
 * server's (ingress). A "frame" is one message with its size in front.
 *
 * A client sends many requests on one connection, so closing it is no way to deny one. The proxy answers a denied
 * request as a broker would, and forwards the others. Some requests reach topics that they do not name, such as
 * Metadata for all topics, or a Fetch in a session. The proxy rewrites these or their responses. The result is a
 * `Plan`, which connection.ts carries out.
 *
 * For example, the rules allow only the topic `orders`. A Produce for `payments` never reaches the broker, and the
 * client gets TOPIC_AUTHORIZATION_FAILED. A Metadata request for both topics is forwarded with only `orders`, and the
 * proxy adds that error for `payments` to the response.
 */
import { decideKafka, type KafkaRequest } from '../../../policy/index.ts';
import type { RequestRecord, Slot } from '../engine.ts';
import type { Structure } from './decode.ts';
import { API, highestVersion } from './messages.ts';
import { ANY_TOPIC, encodeRequest, inspect, type Inspected, NO_REQUEST, topicName } from './request.ts';
import {
  denial,
  encodeResponse,
  FETCH_SESSION_ID_NOT_FOUND,
  filterMetadata,
  lowerVersions,
  olderApiVersions,
  TOPIC_AUTHORIZATION_FAILED,
  UNSUPPORTED_VERSION,
} from './response.ts';

/** The record of a request without the fields that connection.ts adds: mainly the request and its verdict. */
export type Outcome = Omit<RequestRecord, 'time' | 'client' | 'server' | 'request'> & {
  request: KafkaRequest;
};

/** The response that is expected from the broker. */
export interface Expected {
  correlation: number;
  /** Returns the frame for the client. Throws Malformed. */
  rewrite?: (frame: Buffer) => Buffer;
}

export interface Plan {
  outcome: Outcome;
  /** The bytes for the broker. */
  forward?: Buffer;
  expected?: Expected;
  /** The bytes for the client, after the responses to its earlier requests. */
  answer?: Buffer;
  /** Set if no further request is read: the connection is closed, or all later bytes pass without inspection. */
  next?: 'close' | 'tunnel';
}

/** Offset of the session's epoch in the body of Fetch. */
const EPOCH_AT = 21;
/** Special epochs of a Fetch: `none` uses no session, and `first` requests a new one. */
const EPOCH = { none: -1, first: 0 };

/** Returns the plan for bytes that are not a Kafka request. They pass only if the rules allow every request. */
export function planUnreadable(slot: Slot, reason: string): Plan {
  const verdict = decide(slot, NO_REQUEST);
  const outcome = { request: NO_REQUEST, ...verdict, ...(verdict.verdict !== 'allowed' && { reason }) };
  return { outcome, next: verdict.verdict === 'denied' ? 'close' : 'tunnel' };
}

/** Returns the plan for a frame, which starts with its size. It may modify the frame. */
export function planRequest(slot: Slot, frame: Buffer): Plan {
  const inspected = inspect(frame);
  if (inspected === undefined) {
    const plan = planUnreadable(slot, 'the data is no Kafka request');
    return plan.next === 'tunnel' ? { ...plan, forward: frame } : plan;
  }
  const { request, reason } = inspected;
  // The proxy could not read the response to this version, so it makes the client fall back to an older one.
  if (request.apiKey === API.apiVersions && request.apiVersion > highestVersion(API.apiVersions)!) {
    const outcome = { request, ...decide(slot, { ...request, topics: [] }), status: UNSUPPORTED_VERSION };
    return { outcome, answer: olderApiVersions(inspected) };
  }
  const outcome: Outcome = { request, ...decide(slot, request) };
  if (outcome.verdict !== 'allowed' && reason !== undefined) outcome.reason = reason;
  return outcome.verdict === 'denied'
    ? planDenied(slot, inspected, outcome)
    : planPassing(slot, inspected, outcome, frame);
}

/** Returns whether the client expects a response. Only a Produce with acks=0 has none. */
function hasResponse({ request, body }: Inspected): boolean {
  return request.apiKey !== API.produce || body['acks'] !== 0;
}

/**
 * Returns the plan for a denied request: normally an error response. A Metadata request that is denied only for some of
 * its topics is still forwarded without them.
 */
function planDenied(slot: Slot, inspected: Inspected, outcome: Outcome): Plan {
  const { request, message } = inspected;
  // The proxy cannot answer a request whose format it does not know, so it closes the connection after all.
  if (message === undefined) return { outcome, next: 'close' };
  if (!hasResponse(inspected)) return { outcome };
  outcome.status = TOPIC_AUTHORIZATION_FAILED;
  if (request.apiKey === API.metadata && decideTopics(slot, request, []) !== 'denied')
    return { outcome, ...planMetadata(slot, inspected) };
  return { outcome, answer: denial(inspected, TOPIC_AUTHORIZATION_FAILED) };
}

/**
 * Returns the plan for a request that is allowed or only audited. A verdict for `ANY_TOPIC` tells whether the rules
 * restrict topics at all; if they do, Metadata and Fetch must not reach topics that they do not name.
 */
function planPassing(slot: Slot, inspected: Inspected, outcome: Outcome, frame: Buffer): Plan {
  const { request, correlation, message } = inspected;
  const plan: Plan = {
    outcome,
    forward: frame,
    ...(hasResponse(inspected) && { expected: { correlation } }),
  };
  if (message === undefined) return plan;
  switch (request.apiKey) {
    case API.apiVersions:
      return { ...plan, expected: { correlation, rewrite: (bytes) => lowerVersions(inspected, bytes) } };
    case API.metadata:
      return decideTopics(slot, request, [ANY_TOPIC]) === 'denied'
        ? { outcome, ...planMetadata(slot, inspected) }
        : plan;
    case API.fetch:
      return decideTopics(slot, request, [ANY_TOPIC]) === 'allowed' ? plan : withoutSession(inspected, plan);
    case API.saslHandshake:
      return request.apiVersion === 0 ? planRawSasl(slot, inspected, plan) : plan;
    default:
      return plan;
  }
}

/**
 * Returns the plan for a Metadata request. Clients ignore a response without brokers, and request all their topics at
 * once. So the proxy requests only the allowed topics from the broker, and adds errors for the others to the response.
 */
function planMetadata(slot: Slot, inspected: Inspected): Pick<Plan, 'forward' | 'expected'> {
  const { request, correlation, header, body, message } = inspected;
  const shows = (topic: string): boolean => decideTopics(slot, request, [topic]) !== 'denied';
  const [kept, withheld, ids] = [[] as Structure[], [] as Structure[], new Set<string>()];
  for (const { topic, id } of (body['topics'] ?? []) as Structure[]) {
    if (topic && !shows(topicName(topic))) withheld.push({ topic });
    else kept.push({ topic, id });
    if (Buffer.isBuffer(id) && id.some(Boolean)) ids.add(id.toString('hex'));
  }
  const forward = encodeRequest(header, message!.request!, { ...body, topics: body['topics'] && kept });
  const rewrite = (frame: Buffer): Buffer => filterMetadata(inspected, frame, { shows, withheld, ids });
  return { forward, expected: { correlation, rewrite } };
}

/**
 * Prevents fetch sessions, in which a Fetch reads topics that it does not name. A request for a new session is
 * forwarded as one without a session, and a client that has a session gets FETCH_SESSION_ID_NOT_FOUND. In both cases
 * the client continues, and names all topics in each request.
 */
function withoutSession(inspected: Inspected, plan: Plan): Plan {
  const epoch = inspected.body['epoch'] ?? EPOCH.none;
  if (epoch === EPOCH.first) plan.forward!.writeInt32BE(EPOCH.none, inspected.bodyAt + EPOCH_AT);
  if (epoch === EPOCH.first || epoch === EPOCH.none) return plan;
  const status = FETCH_SESSION_ID_NOT_FOUND;
  return {
    outcome: { ...plan.outcome, status },
    answer: encodeResponse(inspected, { sessionError: status }),
  };
}

/**
 * Returns the plan for version 0 of SaslHandshake. After it, client and broker exchange raw SASL tokens that are not
 * requests.
 */
function planRawSasl(slot: Slot, inspected: Inspected, plan: Plan): Plan {
  const { outcome, next } = planUnreadable(
    slot,
    'SASL needs version 1 of SaslHandshake, as in Kafka 1.0 and later',
  );
  outcome.request = inspected.request;
  if (next === 'tunnel') return { ...plan, outcome, next };
  return {
    outcome: { ...outcome, status: UNSUPPORTED_VERSION },
    answer: denial(inspected, UNSUPPORTED_VERSION),
  };
}

export type Verdict = Pick<RequestRecord, 'verdict' | 'direction' | 'rule'>;

/**
 * Returns the verdict of both sides together. A side in audit mode lets a request that it denies pass as `audited`. A
 * slot without any side denies everything, and so does a side whose rules are not for Kafka.
 */
export function decide(slot: Slot, request: KafkaRequest): Verdict {
  let result: Verdict = { verdict: 'denied', direction: 'ingress', rule: 0 };
  for (const direction of ['egress', 'ingress'] as const) {
    const side = slot[direction];
    if (side === undefined) continue;
    const { isAllowed, rule } = decideKafka(
      side.filter.kind === 'kafka' ? side.filter.layers : [[]],
      request,
    );
    if (!isAllowed && !side.isAudited) return { verdict: 'denied', direction, rule };
    if (result.verdict !== 'audited')
      result = { verdict: isAllowed ? 'allowed' : 'audited', direction, rule };
  }
  return result;
}

/** Returns the verdict that a request would get if it had these topics. */
export function decideTopics(slot: Slot, request: KafkaRequest, topics: string[]): Verdict['verdict'] {
  return decide(slot, { ...request, topics }).verdict;
}
