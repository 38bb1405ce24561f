/** Works out what the proxy does with a request. It has no state and does no I/O. */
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

export type Outcome = Omit<RequestRecord, 'time' | 'client' | 'server' | 'request'> & {
  request: KafkaRequest;
};

/** The response that the broker owes. */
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
  /** What follows instead of the next request: the end, or bytes that pass unread. */
  next?: 'close' | 'tunnel';
}

/** Offset of the session's epoch in the body of Fetch. */
const EPOCH_AT = 21;
const EPOCH = { none: -1, first: 0 };

/** Plans for bytes that are no request. They pass only if the rules allow every request. */
export function planUnreadable(slot: Slot, reason: string): Plan {
  const verdict = decide(slot, NO_REQUEST);
  const outcome = { request: NO_REQUEST, ...verdict, ...(verdict.verdict !== 'allowed' && { reason }) };
  return { outcome, next: verdict.verdict === 'denied' ? 'close' : 'tunnel' };
}

/** Plans for a frame with its size, and may change it. */
export function planRequest(slot: Slot, frame: Buffer): Plan {
  const inspected = inspect(frame);
  if (inspected === undefined) {
    const plan = planUnreadable(slot, 'the data is no Kafka request');
    return plan.next === 'tunnel' ? { ...plan, forward: frame } : plan;
  }
  const { request, reason } = inspected;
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

function hasResponse({ request, body }: Inspected): boolean {
  return request.apiKey !== API.produce || body['acks'] !== 0;
}

function planDenied(slot: Slot, inspected: Inspected, outcome: Outcome): Plan {
  const { request, message } = inspected;
  if (message === undefined) return { outcome, next: 'close' };
  if (!hasResponse(inspected)) return { outcome };
  outcome.status = TOPIC_AUTHORIZATION_FAILED;
  if (request.apiKey === API.metadata && decideTopics(slot, request, []) !== 'denied')
    return { outcome, ...planMetadata(slot, inspected) };
  return { outcome, answer: denial(inspected, TOPIC_AUTHORIZATION_FAILED) };
}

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
 * Plans for a Metadata request. Clients ignore a response without brokers, and ask for all of their topics at once. So
 * the proxy asks the broker for the allowed topics, and adds the errors for the others.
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
 * Takes the session out of a Fetch. In a session, a Fetch reads topics that it does not name. So the proxy asks for no
 * session, and tells a client that has one that it has ended. Either way the client goes on, and names all topics in
 * each request.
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
 * Plans for the step before raw SASL. After version 0 of SaslHandshake, client and broker exchange tokens that are no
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

// Decides on a request with the rules of both sides.

export type Verdict = Pick<RequestRecord, 'verdict' | 'direction' | 'rule'>;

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

/** Returns the verdict on a request if it had other topics. */
export function decideTopics(slot: Slot, request: KafkaRequest, topics: string[]): Verdict['verdict'] {
  return decide(slot, { ...request, topics }).verdict;
}
