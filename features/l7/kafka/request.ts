/**
 * Parses a client's request in weir's Kafka proxy, and extracts what rules match on: the API key (the type of request),
 * its version, the client ID and the topics. If the topics cannot be determined, the request gets `ANY_TOPIC`, so that
 * it cannot bypass a rule on topics.
 *
 * A "frame" is one message with its size in the first four bytes. A "layout" lists the fields of a message (layout.ts),
 * and messages.ts has the layouts of all known requests.
 */
import type { KafkaRequest } from '../../../policy/index.ts';
import { Decoder, Malformed } from './decode.ts';
import type { Structure } from './decode.ts';
import { Encoder } from './encode.ts';
import { parseFields } from './layout.ts';
import type { Layout } from './layout.ts';
import { API, messageSchema } from './messages.ts';
import type { Message } from './messages.ts';

/** Stands for topics that the proxy cannot name. No topic has this name, so only rules without a topic allow it. */
export const ANY_TOPIC = '*';
/** Stands for bytes that are not a Kafka request. */
export const NO_REQUEST: KafkaRequest = {
  kind: 'kafka',
  apiKey: -1,
  apiVersion: -1,
  clientID: '',
  topics: [ANY_TOPIC],
};

const MAX_ITEMS = 100_000;
const MAX_NAME = 255;
/** Kafka's codes, in requests on ACLs and configurations, for a resource that is a topic, and for an exact name. */
const TOPIC_RESOURCE = 2;
const LITERAL_PATTERN = 3;
const HEADER: Layout = {
  fields: parseFields('key:i16 version:i16 correlation:i32 client:string', 0),
  isFlexible: false,
};
/** The start of a Produce in a version that the proxy does not know. `acks` tells whether the broker will respond. */
const NEWER_PRODUCE: Layout = { fields: parseFields('string acks:i16', 0), isFlexible: true };
export const NO_TAGS: Layout = { fields: [], isFlexible: true };

/** A parsed request: `request` is what the rules see, and the rest is needed to answer or rewrite it. */
export interface Inspected {
  request: KafkaRequest;
  correlation: number;
  header: Structure;
  /** The layouts of request and response. Absent if the request is unknown or malformed; the proxy cannot answer it then. */
  message?: Message;
  body: Structure;
  /** Offset of the body in the frame. */
  bodyAt: number;
  /** Why the topics are unknown. */
  reason?: string;
}

/** Parses a frame, which starts with its size. Returns undefined if it has no valid header. */
export function inspect(frame: Buffer): Inspected | undefined {
  const decoder = new Decoder(frame, 4, MAX_ITEMS);
  let inspected: Inspected | undefined;
  try {
    inspected = readHeader(decoder);
    readBody(decoder, inspected);
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    if (inspected !== undefined) inspected.reason = `the request is malformed: ${error.message}`;
  }
  return inspected;
}

function readHeader(decoder: Decoder): Inspected {
  const header = decoder.read(HEADER);
  const [apiKey, apiVersion] = [header['key'] as number, header['version'] as number];
  const client = (header['client'] ?? '') as string;
  const clientID = /[\x80-\xff]/.test(client) ? Buffer.from(client, 'latin1').toString() : client;
  const request: KafkaRequest = { kind: 'kafka', apiKey, apiVersion, clientID, topics: [ANY_TOPIC] };
  return { request, correlation: header['correlation'] as number, header, body: {}, bodyAt: 0 };
}

function readBody(decoder: Decoder, inspected: Inspected): void {
  const { request } = inspected;
  const message = messageSchema(request.apiKey, request.apiVersion);
  if (message?.request === undefined) {
    inspected.reason =
      'weir cannot tell the topics of this request or version, so it needs a rule without a topic';
    if (request.apiKey === API.produce) {
      decoder.skipTags();
      inspected.body = decoder.read(NEWER_PRODUCE);
    }
  } else {
    if (message.request.isFlexible) decoder.skipTags();
    inspected.bodyAt = decoder.offset;
    inspected.body = decoder.read(message.request);
    const topics = new Set<string>();
    if (request.apiKey === API.metadata) collectMetadataTopics(inspected.body, topics);
    else collectTopics(inspected.body, topics);
    request.topics = [...topics];
  }
  if (message !== undefined) inspected.message = message;
}

/** Collects the topics that a Metadata request names. The others are checked in its response. */
function collectMetadataTopics(body: Structure, topics: Set<string>): void {
  for (const { topic } of (body['topics'] ?? []) as Structure[]) if (topic) topics.add(topicName(topic));
}

/** Collects the topics in a decoded body. It goes by the field names that the layouts in messages.ts use. */
function collectTopics(structure: Structure, topics: Set<string>): void {
  if (meansAnyTopic(structure)) topics.add(ANY_TOPIC);
  else if ('resource' in structure) topics.add(topicName(structure['resource']));
  if ('topic' in structure) topics.add(topicName(structure['topic']));
  for (const name in structure) {
    const value = structure[name];
    if (Array.isArray(value) && name !== 'partitions') for (const item of value) collectTopics(item, topics);
  }
}

/**
 * Returns whether a structure can concern topics that it does not name: it has a resource other than one exact topic, a
 * regular expression, or a null or empty list that stands for all topics.
 */
function meansAnyTopic({ topics, described, regex, resourceType, pattern }: Structure): boolean {
  if (resourceType !== undefined)
    return resourceType !== TOPIC_RESOURCE || (pattern ?? LITERAL_PATTERN) !== LITERAL_PATTERN;
  return (
    topics === null || Boolean(regex) || (described !== undefined && !(described as Structure[])?.length)
  );
}

/** Returns the name in a field, or `ANY_TOPIC` if it is null or too long for a topic. */
export function topicName(value: unknown): string {
  return typeof value === 'string' && value.length <= MAX_NAME ? value : ANY_TOPIC;
}

/** Returns the frame of a request with another body. */
export function encodeRequest(header: Structure, layout: Layout, body: Structure): Buffer {
  const encoder = new Encoder().write(HEADER, header);
  if (layout.isFlexible) encoder.write(NO_TAGS, {});
  return encoder.write(layout, body).frame();
}
