/**
 * Random rules on requests with all their fields, random requests, and what the manual says about them. It imports only
 * types from the code under test.
 */
import * as fc from '../../base/core/random.test-support.ts';
import type { HeaderMatch, HttpRule, KafkaRule } from '../rule.ts';
import type { HttpRequest, KafkaRequest } from './request.ts';

const some = <T>(item: fc.Arbitrary<T>, minLength = 1): fc.Arbitrary<T[]> =>
  fc.array(item, { minLength, maxLength: 2 });
/** Joins one or two of the parts, because a rule with all of them would allow hardly any request. */
const few = (...parts: fc.Arbitrary<object>[]): fc.Arbitrary<object> =>
  some(fc.oneof(...parts), 0).map((all) => Object.assign({}, ...all));

export const NAMES = ['a.io', 'api.a.io', 'x.api.a.io', 'b.io'];
const namePattern = fc.constantFrom('*', '*.a.io', '**.a.io', 'a*.a.io', '*.IO.');
export const nameSelector = fc.oneof(
  fc.record({ matchName: fc.constantFrom(...NAMES) }),
  fc.record({ matchPattern: namePattern }),
);

const secret = fc.record(
  { name: fc.constant('key'), namespace: fc.constant('shop') },
  { requiredKeys: ['name'] },
);
const [name, value, regex] = [
  fc.constantFrom('X-A', 'x-b'),
  fc.constantFrom('1', 'a'),
  fc.constantFrom('[0-9]+', 'a|12'),
];
const headerMatch = fc.oneof(
  fc.record({ name, value, secret }, { requiredKeys: ['name'] }),
  fc.record({ name, regex, mismatch: fc.constantFrom('DELETE', 'LOG') }, { requiredKeys: ['name', 'regex'] }),
  fc.record({ name, value, mismatch: fc.constantFrom('ADD', 'REPLACE') }),
);
const httpRule = few(
  fc.record({ method: fc.constantFrom('GET', 'GET|PUT', 'P.*', 'GE') }),
  fc.record({ path: fc.constantFrom('/a', '/a/.*', '/(a|b)', '/[^/]+/b') }),
  fc.record({ host: fc.constantFrom('A\\.io', '.*\\.a\\.io', 'b\\.io:80') }),
  fc.record({ headers: some(fc.constantFrom('X-A', 'x-a: 1', 'X-B: a')) }),
  fc.record({ headerMatches: some(headerMatch) }),
);
const KAFKA_KEYS = { produce: 0, fetch: 1, metadata: 3, apiversions: 18, createtopics: 19 };
const kafkaRule = fc
  .tuple(
    fc.oneof(
      fc.record({ role: fc.constantFrom('produce', 'consume') }, { requiredKeys: [] }),
      fc.record({ apiKey: fc.constantFrom(...Object.keys(KAFKA_KEYS)) }),
    ),
    few(
      fc.record({ apiVersion: fc.constantFrom('0', '9') }),
      fc.record({ clientID: fc.constantFrom('c', 'C') }),
      fc.record({ topic: fc.constantFrom('t', 'u') }),
    ),
  )
  .map(([kind, others]) => ({ ...kind, ...others }));
const part = fc.constant('part');
const tls = fc.record(
  { secret, trustedCA: part, certificate: part, privateKey: part },
  { requiredKeys: ['secret'] },
);
const http = fc.record({ http: some(httpRule) });
const serverNames = some(fc.oneof(fc.constantFrom(...NAMES), namePattern));

/** The fields of an element of `toPorts` beside `ports`, as a user writes them. */
export const requestRules: fc.Arbitrary<object> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ rules: http }) },
  { weight: 2, arbitrary: fc.record({ rules: fc.record({ kafka: some(kafkaRule) }) }) },
  {
    weight: 1,
    arbitrary: fc.record(
      { serverNames, otherProtocols: fc.constant(true) },
      { requiredKeys: ['serverNames'] },
    ),
  },
  {
    weight: 1,
    arbitrary: fc.record({ originatingTLS: tls, rules: http }, { requiredKeys: ['originatingTLS'] }),
  },
  {
    weight: 1,
    arbitrary: fc.record(
      { terminatingTLS: tls, originatingTLS: tls, rules: http, serverNames },
      { requiredKeys: ['terminatingTLS'] },
    ),
  },
);

/** Its path has nothing that servers read in different ways. */
export const httpRequest: fc.Arbitrary<HttpRequest> = fc.record({
  kind: fc.constant('http' as const),
  method: fc.constantFrom('GET', 'PUT', 'POST'),
  path: fc.constantFrom('/a', '/b', '/a/b', '/a/', '/ab'),
  host: fc.constantFrom(...NAMES, 'A.IO:80', 'b.io:80'),
  headers: fc.array(fc.tuple(fc.constantFrom('x-a', 'X-B'), fc.constantFrom('1', '12', 'a')), {
    maxLength: 3,
  }),
});
export const kafkaRequest: fc.Arbitrary<KafkaRequest> = fc.record({
  kind: fc.constant('kafka' as const),
  apiKey: fc.constantFrom(...Object.values(KAFKA_KEYS)),
  apiVersion: fc.constantFrom(0, 9),
  clientID: fc.constantFrom('c', 'd'),
  topics: fc.subarray(['t', 'u']),
});

export function isNameOf(selector: string, dnsName: string): boolean {
  const source = selector
    .replaceAll('.', '\\.')
    .replaceAll(/\*+/g, (stars) => (stars === '**' ? '.+' : '[^.]*'));
  return selector === '*' || new RegExp(`^${source}$`, 'i').test(dnsName);
}

function fits(pattern: string | undefined, text: string, flags = ''): boolean {
  return new RegExp(`^(?:${pattern ?? '.*'})$`, flags).test(text);
}

function hasHeader({ headers }: HttpRequest, match: HeaderMatch): boolean {
  // no secret exists
  if (match.secret !== undefined && match.value === undefined) return false;
  const values = headers.flatMap(([key, text]) =>
    key.toLowerCase() === match.name.toLowerCase() ? text : [],
  );
  const isMet = values.length > 0 && values.every((text) => fits(match.value ?? match.regex, text));
  return isMet || match.mismatch !== undefined;
}

export function allowsHttp(rules: readonly HttpRule[], request: HttpRequest): boolean {
  return rules.some(({ method, path, host, headers = [], headerMatches = [] }) => {
    const listed = headers.map((line): HeaderMatch => {
      const [key = '', text] = line.split(': ');
      return { name: key, ...(text !== undefined && { value: text }) };
    });
    return (
      fits(method, request.method) &&
      fits(path, request.path) &&
      [request.host, request.host.split(':')[0]!].some((each) => fits(host, each, 'i')) &&
      [...listed, ...headerMatches].every((match) => hasHeader(request, match))
    );
  });
}

export function allowsKafka(rules: readonly KafkaRule[], request: KafkaRequest): boolean {
  const [kind = ''] = Object.entries(KAFKA_KEYS).find(([, key]) => key === request.apiKey) ?? [];
  const isBasic = ['metadata', 'apiversions'].includes(kind);
  const allows = (rule: KafkaRule, topic: string | undefined): boolean => {
    if (!fits(rule.apiVersion, String(request.apiVersion)) || !fits(rule.clientID, request.clientID))
      return false;
    if (topic !== undefined && !fits(rule.topic, topic)) return false;
    if (rule.role !== undefined)
      return isBasic || kind === { produce: 'produce', consume: 'fetch' }[rule.role];
    if (rule.apiKey !== undefined) return kind === rule.apiKey;
    return isBasic || topic !== undefined || rule.topic === undefined;
  };
  const topics = request.topics.length > 0 ? request.topics : [undefined];
  return topics.every((topic) => rules.some((rule) => allows(rule, topic)));
}
