/** Describes an answered query for its flow. */
import type { api } from '../../../base/core/index.ts';
import { isResponse, parseQuestion, questionType, readAnswer, responseCode } from './message.ts';

const TYPES: Partial<Record<number, string>> = {
  1: 'A',
  2: 'NS',
  5: 'CNAME',
  6: 'SOA',
  12: 'PTR',
  15: 'MX',
  16: 'TXT',
  28: 'AAAA',
  33: 'SRV',
  64: 'SVCB',
  65: 'HTTPS',
  255: 'ANY',
};

/**
 * Describes a DNS query by the response that a container has got. Returns undefined if the message is not a response to
 * one question. Of a truncated message, the complete records count.
 */
export function describeResponse(response: Buffer): api.FlowDns | undefined {
  const question = parseQuestion(response);
  if (question === undefined || !isResponse(response)) return undefined;
  const type = questionType(response, question);
  const rcode = responseCode(response);
  const [query, typeName] = [question.name, TYPES[type] ?? String(type)];
  const answer = rcode === 0 ? readAnswer(response, question) : undefined;
  if (answer === undefined || answer.ttl === Infinity) return { query, type: typeName, rcode, addresses: [] };
  return { query, type: typeName, rcode, addresses: answer.addresses, ttl: answer.ttl };
}
