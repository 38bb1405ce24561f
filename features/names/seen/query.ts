/** Describes a DNS query by the response that a container has got. */
import type { api } from '../../../base/core/index.ts';
import { readAnswer, responseCode, isResponse, QUESTION_END, parseQuestion } from '../proxy/message.ts';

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

/** Returns undefined if the message is no response to one question. Of a cut message, complete records count. */
export function describeResponse(response: Buffer): api.FlowDns | undefined {
  const question = parseQuestion(response);
  if (question === undefined || !isResponse(response)) return undefined;
  const type = response.readUInt16BE(question.end - QUESTION_END);
  const rcode = responseCode(response);
  const dns = { query: question.name, type: TYPES[type] ?? String(type), rcode, addresses: [] };
  if (rcode !== 0) return dns;
  const { addresses, ttl } = readAnswer(response, question);
  return ttl === Infinity ? dns : { ...dns, addresses, ttl };
}
