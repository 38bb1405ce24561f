/**
 * Builds the responses that a client gets from weir's Kafka proxy in place of the broker's. The proxy enforces rules on
 * topics. It answers a denied request with the error that a broker would send, so that the connection stays usable. It
 * also rewrites two responses of the broker: Metadata, to hide denied topics, and ApiVersions, to keep clients from
 * using versions that the proxy cannot read.
 *
 * A "layout" lists the fields of a message in one version. A request is "known" if messages.ts has its layouts.
 */
import { Decoder } from './decode.ts';
import type { Structure } from './decode.ts';
import { Encoder } from './encode.ts';
import { parseFields } from './layout.ts';
import type { Layout } from './layout.ts';
import { API, highestVersion, messageSchema } from './messages.ts';
import { NO_TAGS, topicName } from './request.ts';
import type { Inspected } from './request.ts';

export const TOPIC_AUTHORIZATION_FAILED = 29;
export const UNSUPPORTED_VERSION = 35;
export const FETCH_SESSION_ID_NOT_FOUND = 70;

const MAX_ITEMS = 500_000;
const HEADER: Layout = { fields: parseFields('correlation:i32', 0), isFlexible: false };

/** The parts of a request that determine the layout and header of its response. */
type RequestHead = Pick<Inspected, 'request' | 'correlation'>;

/**
 * Returns whether a response header has tagged fields. That of ApiVersions never has, so that a client can read it
 * before it knows the broker's versions.
 */
function hasHeaderTags({ request }: RequestHead, layout: Layout): boolean {
  return layout.isFlexible && request.apiKey !== API.apiVersions;
}

function responseLayout({ request }: RequestHead): Layout {
  return messageSchema(request.apiKey, request.apiVersion)!.response;
}

/** Returns a response to a known request. Each error code that `body` does not set gets the value `error`. */
export function encodeResponse(asked: RequestHead, body: Structure, error = 0): Buffer {
  const layout = responseLayout(asked);
  const encoder = new Encoder(error).write(HEADER, { correlation: asked.correlation });
  if (hasHeaderTags(asked, layout)) encoder.write(NO_TAGS, {});
  return encoder.write(layout, body).frame();
}

/** Parses the broker's response to a known request. Throws Malformed. */
export function decodeResponse(asked: RequestHead, frame: Buffer): Structure {
  const layout = responseLayout(asked);
  // Skip the size and the correlation ID.
  const decoder = new Decoder(frame, 8, MAX_ITEMS);
  if (hasHeaderTags(asked, layout)) decoder.skipTags();
  const body = decoder.read(layout);
  if (layout.isFlexible) body['tags'] = frame.subarray(decoder.offset);
  return body;
}

/** Returns the response that refuses each topic and partition of a known request. */
export function denial(inspected: Inspected, error: number): Buffer {
  return encodeResponse(inspected, { ...echoedFields(inspected.body), sessionError: 0 }, error);
}

/**
 * Returns the values of a request that its response can repeat, such as topics and partitions. It leaves out tagged
 * fields, and null values, because few fields of responses can be null.
 */
function echoedFields(structure: Structure): Structure {
  const kept = Object.entries(structure).filter(([name, value]) => value !== null && name !== 'tags');
  return Object.fromEntries(
    kept.map(([name, value]) => [name, Array.isArray(value) ? value.map(echoedFields) : value]),
  );
}

/** Returns what a broker responds to a version of ApiVersions that is too new. The client then sends an older one. */
export function olderApiVersions({ request, correlation }: RequestHead): Buffer {
  const apis = [{ key: API.apiVersions, min: 0, max: highestVersion(API.apiVersions) }];
  return encodeResponse(
    { request: { ...request, apiVersion: 0 }, correlation },
    { apis },
    UNSUPPORTED_VERSION,
  );
}

/**
 * Lowers the versions in a response to ApiVersions to those that the proxy knows, so that clients send only requests
 * which it can read. Throws Malformed.
 */
export function lowerVersions(asked: RequestHead, frame: Buffer): Buffer {
  // A response with an error has the layout of version 0.
  if (frame.length >= 10 && frame.readInt16BE(8) !== 0) return frame;
  const body = decodeResponse(asked, frame);
  for (const api of (body['apis'] ?? []) as { key: number; min: number; max: number }[]) {
    const known = highestVersion(api.key);
    if (known !== undefined && known >= api.min) api.max = Math.min(api.max, known);
  }
  return encodeResponse(asked, body);
}

/** What a client may see in the response to its Metadata request. */
export interface TopicView {
  /** Whether the client may learn about a topic. */
  shows(topic: string): boolean;
  /** The topics of the request that were not forwarded to the broker. */
  withheld: Structure[];
  /** The topic IDs in the request, in hexadecimal. */
  ids: ReadonlySet<string>;
}

/** Removes the denied topics from a response to Metadata. Those that the client has asked for get an error. */
export function filterMetadata(
  asked: RequestHead,
  frame: Buffer,
  { shows, withheld, ids }: TopicView,
): Buffer {
  const body = decodeResponse(asked, frame);
  const error = TOPIC_AUTHORIZATION_FAILED;
  // A topic that was requested by its ID must not reveal its name, which can be null from version 12 on.
  const noName = asked.request.apiVersion >= 12 ? null : '';
  const topics = ((body['topics'] ?? []) as Structure[]).flatMap((entry): Structure[] => {
    const { topic, id } = entry;
    if (!topic || shows(topicName(topic))) return [entry];
    return ids.has((id as Buffer | undefined)?.toString('hex') ?? '') ? [{ error, topic: noName, id }] : [];
  });
  body['topics'] = [...topics, ...withheld.map(({ topic }) => ({ error, topic }))];
  return encodeResponse(asked, body);
}
