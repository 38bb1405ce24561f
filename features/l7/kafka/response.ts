/** The responses that the proxy writes or changes. */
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

/** What a response must fit. */
type Asked = Pick<Inspected, 'request' | 'correlation'>;

/** ApiVersions has the old header in all versions, so that a client can read it before it knows the broker's. */
function hasHeaderTags({ request }: Asked, layout: Layout): boolean {
  return layout.isFlexible && request.apiKey !== API.apiVersions;
}

function responseLayout({ request }: Asked): Layout {
  return messageSchema(request.apiKey, request.apiVersion)!.response;
}

/** Returns a response to a known request. Each of its error codes that `body` lacks is `error`. */
export function encodeResponse(asked: Asked, body: Structure, error = 0): Buffer {
  const layout = responseLayout(asked);
  const encoder = new Encoder(error).write(HEADER, { correlation: asked.correlation });
  if (hasHeaderTags(asked, layout)) encoder.write(NO_TAGS, {});
  return encoder.write(layout, body).frame();
}

/** Throws Malformed. */
export function decodeResponse(asked: Asked, frame: Buffer): Structure {
  const layout = responseLayout(asked);
  const decoder = new Decoder(frame, 8, MAX_ITEMS);
  if (hasHeaderTags(asked, layout)) decoder.skipTags();
  const body = decoder.read(layout);
  if (layout.isFlexible) body['tags'] = frame.subarray(decoder.offset);
  return body;
}

/** Returns the response that refuses each topic and partition of a known request. */
export function denial(inspected: Inspected, error: number): Buffer {
  return encodeResponse(inspected, { ...repeated(inspected.body), sessionError: 0 }, error);
}

/** Returns the values of a request that a response can repeat. Few fields of responses can be null. */
function repeated(structure: Structure): Structure {
  const kept = Object.entries(structure).filter(([name, value]) => value !== null && name !== 'tags');
  return Object.fromEntries(
    kept.map(([name, value]) => [name, Array.isArray(value) ? value.map(repeated) : value]),
  );
}

/** Returns what a broker responds to a version of ApiVersions that is too new. The client then sends an older one. */
export function olderApiVersions({ request, correlation }: Asked): Buffer {
  const apis = [{ key: API.apiVersions, min: 0, max: highestVersion(API.apiVersions) }];
  return encodeResponse(
    { request: { ...request, apiVersion: 0 }, correlation },
    { apis },
    UNSUPPORTED_VERSION,
  );
}

/** Lowers the versions in a response to ApiVersions to those that the proxy knows. Throws Malformed. */
export function lowerVersions(asked: Asked, frame: Buffer): Buffer {
  if (frame.length >= 10 && frame.readInt16BE(8) !== 0) return frame; // an error has the layout of version 0
  const body = decodeResponse(asked, frame);
  for (const api of (body['apis'] ?? []) as { key: number; min: number; max: number }[]) {
    const known = highestVersion(api.key);
    if (known !== undefined && known >= api.min) api.max = Math.min(api.max, known);
  }
  return encodeResponse(asked, body);
}

export interface TopicView {
  /** Whether the client may learn about a topic. */
  shows(topic: string): boolean;
  /** Topics of the request that were kept from the broker. */
  withheld: Structure[];
  /** The IDs of the request, in hexadecimal. */
  ids: ReadonlySet<string>;
}

/** Removes the denied topics from a response to Metadata. Those that the client has asked for get an error. */
export function filterMetadata(asked: Asked, frame: Buffer, { shows, withheld, ids }: TopicView): Buffer {
  const body = decodeResponse(asked, frame);
  const error = TOPIC_AUTHORIZATION_FAILED;
  const noName = asked.request.apiVersion >= 12 ? null : '';
  const topics = ((body['topics'] ?? []) as Structure[]).flatMap((entry): Structure[] => {
    const { topic, id } = entry;
    if (!topic || shows(topicName(topic))) return [entry];
    return ids.has((id as Buffer | undefined)?.toString('hex') ?? '') ? [{ error, topic: noName, id }] : [];
  });
  body['topics'] = [...topics, ...withheld.map(({ topic }) => ({ error, topic }))];
  return encodeResponse(asked, body);
}
