import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Ajv } from 'ajv';
import { installedPath, UserError, yaml } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { parsePolicy } from '../parse/parse.ts';
import { POLICY_SCHEMA } from './schema.ts';

type Path = string[];
type Tree = Record<string, unknown>;

const isValid = new Ajv({ strictTypes: false }).compile(POLICY_SCHEMA);

/** Returns the parser's message; undefined if it accepts the document. */
function refusal(document: unknown): string | undefined {
  try {
    parsePolicy(JSON.stringify(document), 'f');
    return undefined;
  } catch (error) {
    if (error instanceof UserError) return error.message;
    throw error;
  }
}

const SELECTOR = '{matchLabels: {a: b}, matchExpressions: [{key: c, operator: In, values: [d]}]}';
const RULE = '{endpointSelector: {}, ingress: [{}]}';
const TLS = '{secret: {name: s}, trustedCA: a, certificate: b, privateKey: c}';
/** Between them, these documents have every field and every format. */
const COMPLETE: unknown[] = [
  `{endpointSelector: ${SELECTOR}, labels: [a=b, {key: k, value: v, source: any}], description: d, log: {value: v},
    enableDefaultDeny: {ingress: false, egress: true}, ingressDeny: [{fromCIDR: [192.0.2.1]}],
    egressDeny: [{toCIDR: ['2001:db8::/32']}]}`,
  `{endpointSelector: {}, ingress: [{fromEndpoints: [{}], fromRequires: [{}], authentication: {mode: required}},
    {fromCIDRSet: [{cidr: 10.0.0.0/8, except: [10.1.0.0/16]}], icmps: [{fields: [{family: IPv4, type: 8}]}]}]}`,
  `{nodeSelector: {}, ingress: [{fromSets: [a]}, {fromEntities: [world],
    toPorts: [{ports: [{port: 80, endPort: 90, protocol: TCP}]}]}]}`,
  `{endpointSelector: {}, egress: [{toEndpoints: [{}], toRequires: [{}]}, {toCIDRSet: [{cidr: 10.0.0.0/8}]},
    {toServices: [{k8sService: {serviceName: kube-dns, namespace: kube-system}}]},
    {toEntities: [all], toPorts: [{ports: [{port: '53'}], rules: {dns: [{matchPattern: '*'}]}}]}]}`,
  `{endpointSelector: {}, egress: [{toFQDNs: [{matchName: a.example}], toPorts: [{ports: [{port: 443}],
    terminatingTLS: ${TLS}, originatingTLS: ${TLS}, rules: {http: [{method: GET, path: /, host: a, headers: [A, {B: c}],
    headerMatches: [{name: A, value: b, secret: {namespace: n, name: s}, mismatch: ADD}, {name: B, regex: c}]}]}}]}]}`,
  `{endpointSelector: {}, egress: [{toPorts: [{ports: [{port: 443}], serverNames: [a.example], otherProtocols: true},
    {ports: [{port: 9092}], rules: {kafka: [{role: produce, topic: t}, {apiKey: fetch, apiVersion: 1, clientID: c}]}}]}]}`,
  `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: a, namespace: n, uid: u}, description: d,
    spec: ${RULE}, specs: [${RULE}]}`,
  `{apiVersion: v1, kind: List, items: [{apiVersion: cilium.io/v2, kind: CiliumClusterwideNetworkPolicy,
    metadata: {name: a}, spec: ${RULE}}]}`,
  `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: {podSelector: {},
    policyTypes: [Ingress, Egress], ingress: [{from: [{podSelector: {}, namespaceSelector: {}}]}],
    egress: [{to: [{ipBlock: {cidr: 10.0.0.0/8}}], ports: [{port: 1, endPort: 2, protocol: UDP}]}]}}`,
  `{name: shop, x-weir-policy: [${RULE}], services: {web: {image: a, x-weir-policy: {ingress: [{}]}}}}`,
].map((text): unknown => yaml().parse(text.replaceAll('\n', ' ')));
const BACKUP = { version: 1, cluster: {}, entries: [{ key: 'policy/rules', value: { rules: [] } }] };

/** Returns the documents of the examples and of the manual's code blocks that the parser accepts. */
function samples(): unknown[] {
  const files = ['examples', 'docs'].flatMap((folder) =>
    readdirSync(installedPath(folder), { recursive: true, encoding: 'utf8' }).map(
      (name) => `${folder}/${name}`,
    ),
  );
  const texts = files
    .filter((path) => /\.(md|ya?ml|json)$/.test(path) && !/schemas|monitoring/.test(path))
    .flatMap((path) => {
      const text = readFileSync(installedPath(path), 'utf8');
      if (!path.endsWith('.md')) return text;
      return [...text.matchAll(/^```(?:yaml|json)\n([^]*?)^```/gm)].map(([, block = '']) => block);
    });
  return texts
    .flatMap((text) => [...yaml().parseAllDocuments(text, { merge: true, logLevel: 'silent' })])
    .filter(({ errors }) => errors.length === 0)
    .map((document): unknown => document.toJS())
    .filter((document) => refusal(document) === undefined);
}

function pathsOf(value: unknown, path: Path = []): Path[] {
  const below = typeof value === 'object' && value !== null ? Object.entries(value) : [];
  return [path, ...below.flatMap(([key, each]) => pathsOf(each, [...path, key]))];
}

function valueAt(document: unknown, path: Path): unknown {
  return path.reduce((value, key) => (value as Tree)[key], document);
}

/** Returns a copy with another value at the path, or without it if the value is undefined. */
function changed(document: unknown, [key, ...rest]: Path, value: unknown): unknown {
  if (key === undefined) return value;
  const own = changed((document as Tree)[key], rest, value);
  if (!Array.isArray(document)) return JSON.parse(JSON.stringify({ ...(document as Tree), [key]: own }));
  return document.toSpliced(Number(key), 1, ...(own === undefined ? [] : [own]));
}

/** The parser's messages about fields, types and enumerated values. The schema must refuse these documents too. */
const OF_STRUCTURE =
  /: (is an unknown field|is a (list|string|number|boolean)|is an object|is empty|has no (effect|port|ports|key|cidr|operator|mode|secret|type|kind|apiVersion|spec|items|podSelector|endpointSelector);|combining |".*" is not (an? (entity|protocol|operator|action|role|mode|address family|policy type|supported kind)))/;
/** Parts of a Compose file that the parser reads only to find the rules. */
const OF_COMPOSE = /: \$(\[\d+\])?\.(name|services\.\w+\.extends)\b/;

function assertAgreement(document: unknown): void {
  const [message, text] = [refusal(document), JSON.stringify(document)];
  if (message === undefined) assert.ok(isValid(document), `only the schema refuses ${text}`);
  else if (OF_STRUCTURE.test(message) && !OF_COMPOSE.test(message))
    assert.ok(!isValid(document), `only the parser refuses ${text}: ${message}`);
}

test('the schema accepts every format, the examples and the policies of the manual', () => {
  const found = samples();
  assert.ok(found.length > 30, `only ${found.length} samples`);
  for (const document of [...COMPLETE, COMPLETE, BACKUP, [], ...found]) {
    assert.equal(refusal(document), undefined);
    assert.ok(isValid(document), `${JSON.stringify(document)}: ${JSON.stringify(isValid.errors)}`);
  }
});

const PLACES = COMPLETE.flatMap((document) => pathsOf(document).map((path) => ({ document, path })));
const UNKNOWN = 'zzzzzzzzzzzzzzzz';

/** Returns the names that the parser lists when it refuses an unknown one. */
function offeredNames(document: unknown): string[] {
  return /use one of (.*)$/.exec(refusal(document) ?? '')?.[1]?.split(', ') ?? [];
}

test('the schema has each field that the parser lists for an object, and refuses other fields', () => {
  const seen = new Set<string>();
  for (const { document, path } of PLACES) {
    const value = valueAt(document, path);
    if (typeof value !== 'object' || Array.isArray(value)) continue;
    const unknown = changed(document, [...path, UNKNOWN], 'a');
    const names = offeredNames(unknown);
    if (names.length === 0 || seen.has(names.join())) continue;
    seen.add(names.join());
    assert.ok(!isValid(unknown));
    const fields = isValid.errors?.find(({ keyword }) => keyword === 'additionalProperties');
    assert.ok(fields === undefined || fields.params['additionalProperty'] === UNKNOWN);
    assert.ok(FIELD_LISTS.has(names.toSorted().join()), `no object has exactly ${names.join()}`);
  }
  assert.ok(seen.size > 25, `only ${seen.size} kinds of objects`);
});

const FIELD_LISTS = new Set(
  pathsOf(POLICY_SCHEMA)
    .filter((path) => path.at(-1) === 'properties')
    .map((path) =>
      Object.keys(valueAt(POLICY_SCHEMA, path) as Tree)
        .toSorted()
        .join(),
    ),
);

test('the schema accepts each value that the parser lists for a field', () => {
  let count = 0;
  for (const { document, path } of PLACES) {
    if (typeof valueAt(document, path) !== 'string') continue;
    const unknown = changed(document, path, UNKNOWN);
    assertAgreement(unknown);
    for (const name of offeredNames(unknown)) {
      for (const each of [name, name.toLowerCase()]) assertAgreement(changed(document, path, each));
      count += 1;
    }
  }
  assert.ok(count > 30, `only ${count} values`);
});

test('the schema and the parser agree on documents with a changed, moved or missing value', async () => {
  const scalar = fc.constantFrom(
    undefined,
    null,
    true,
    0,
    53,
    1.5,
    -1,
    70_000,
    '',
    'a',
    '80',
    [],
    {},
    [{}],
    ['a'],
  );
  const place = fc.constantFrom(...PLACES);
  const mutation = fc
    .tuple(place, scalar, place, fc.nat(2))
    .map(([{ document, path }, value, other, kind]) => {
      const foreign = valueAt(other.document, other.path);
      const [parent, key] = [path.slice(0, -1), other.path.at(-1) ?? 'a'];
      if (kind < 2 || Array.isArray(valueAt(document, parent)))
        return changed(document, path, kind ? foreign : value);
      return changed(document, [...parent, key], foreign);
    });
  await fc.assert(
    fc.property(mutation, (document) => assertAgreement(document ?? null)),
    { numRuns: sized(300, 30_000) },
  );
});

test('a rule without a key yet is no other kind of document, so that an editor offers the keys of a rule', () => {
  const conditionsOf = (schema: Tree): Tree[] =>
    'if' in schema ? [schema['if'] as Tree, ...conditionsOf(schema['else'] as Tree)] : [];
  const conditions = conditionsOf((POLICY_SCHEMA['definitions'] as Record<string, Tree>)['document']!);
  const ajv = new Ajv({ strictTypes: false });
  assert.equal(conditions.length, 2);
  for (const typed of [null, 'end'])
    assert.equal(
      conditions.some((condition) => ajv.validate(condition, typed)),
      false,
    );
});
