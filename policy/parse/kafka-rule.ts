/**
 * Parses one element of `rules.kafka` in a policy file, such as `{role: produce, topic: orders}`. The format is
 * Cilium's. A rule names either a role, which stands for all requests that a producer or consumer needs, or one type of
 * request (`apiKey`).
 */
import { nearestName, suggest } from '../nearest-name.ts';
import { KAFKA_API_KEYS, kafkaApiName } from '../requests/kafka.ts';
import type { KafkaRule } from '../rule.ts';
import { type Field, quote } from './field.ts';
import { members } from './shape.ts';

export const ROLES = ['produce', 'consume'] as const;
export const TOPIC = /^[-\w.]{1,255}$/;
export const TOPIC_HINT = 'write the exact name: letters, digits, ".", "_" and "-"';
const MAX_VERSION = 32_767;
const MAX_CLIENT_ID = 255;

/** Parses a Kafka rule. Empty texts are omitted, because Cilium treats them as absent. */
export function parseKafkaRule(field: Field): KafkaRule {
  const parts = members(field, { known: ['role', 'apiKey', 'apiVersion', 'clientID', 'topic'] });
  const [role, apiKey, apiVersion, clientID, topic] = [
    parts.role,
    parts.apiKey,
    parts.apiVersion,
    parts.clientID,
    parts.topic,
  ].map((part) => (part?.numberOrText() ? part : undefined));
  if (role && apiKey) apiKey.fail('cannot be combined with role', 'write two rules, which are ORed');
  return {
    ...(role && { role: parseRole(role) }),
    ...(apiKey && { apiKey: parseApiKey(apiKey) }),
    ...(apiVersion && { apiVersion: parseVersion(apiVersion) }),
    ...(clientID && { clientID: parseClientId(clientID) }),
    ...(topic && { topic: parseTopic(topic) }),
  };
}

function parseRole(field: Field): (typeof ROLES)[number] {
  const text = field.text();
  const role = ROLES.find((each) => each === text.toLowerCase());
  return role ?? field.fail(`${quote(text)} is not a role`, suggest(text, ROLES));
}

/** Parses an API key in any of its forms, such as `ListOffsets`, `LIST_OFFSETS` or `2`. */
function parseApiKey(field: Field): string {
  const text = field.numberOrText();
  const name = /^\d+$/.test(text) ? kafkaApiName(Number(text)) : text.toLowerCase().replaceAll(/[-_]/g, '');
  if (KAFKA_API_KEYS.has(name)) return name;
  const near = nearestName(name, KAFKA_API_KEYS.keys());
  return field.fail(
    `${quote(text)} is not a request of Kafka`,
    near === undefined ? 'write a name such as produce, fetch or metadata' : `did you mean ${quote(near)}?`,
  );
}

function parseVersion(field: Field): string {
  const text = field.numberOrText();
  if (/^\d+$/.test(text) && Number(text) <= MAX_VERSION) return String(Number(text));
  return field.fail(`${quote(text)} is not a version of a request`, 'write a whole number, such as 9');
}

function parseClientId(field: Field): string {
  const text = field.numberOrText();
  if (text.length <= MAX_CLIENT_ID && !/\p{Cc}/u.test(text)) return text;
  return field.fail(
    `${quote(text)} is not a client ID`,
    `write at most ${MAX_CLIENT_ID} printable characters`,
  );
}

function parseTopic(field: Field): string {
  const text = field.numberOrText();
  return TOPIC.test(text) ? text : field.fail(`${quote(text)} is not a topic`, TOPIC_HINT);
}
