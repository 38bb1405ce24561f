import assert from 'node:assert/strict';
import test from 'node:test';
import { rejects } from './invalid-policy.test-support.ts';
import { parsePolicy } from './parse.ts';

const policyOf = (spec: string): string =>
  `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: ${spec}}`;
const egress = (item: string): string => `endpointSelector: {}\negress:\n- ${item}`;

const BOTH = '{matchLabels: {a: x, b: x}}';
const SAME: [name: string, written: string, plain: string][] = [
  [
    'aliases of objects, lists and values',
    '{endpointSelector: &s {matchLabels: {a: &v x, b: *v}}, ingress: [{fromEndpoints: &l [*s]}], egress: [{toEndpoints: *l}]}',
    `{endpointSelector: ${BOTH}, ingress: [{fromEndpoints: [${BOTH}]}], egress: [{toEndpoints: [${BOTH}]}]}`,
  ],
  [
    'an anchor that is defined again',
    '{endpointSelector: {matchLabels: {a: &v x, b: *v, c: &v z, d: *v}}, ingress: [{}]}',
    '{endpointSelector: {matchLabels: {a: x, b: x, c: z, d: z}}, ingress: [{}]}',
  ],
  [
    'merge keys: own keys first, then earlier objects',
    '{endpointSelector: {matchLabels: {a: own, <<: [{a: x, b: first}, {b: x, <<: {c: inner}}]}}, ingress: [{}]}',
    '{endpointSelector: {matchLabels: {a: own, b: first, c: inner}}, ingress: [{}]}',
  ],
  [
    'a merged Kubernetes object',
    `[&a ${policyOf('{podSelector: {}}')}, {!!merge <<: *a}]`,
    `[${policyOf('{podSelector: {}}')}, ${policyOf('{podSelector: {}}')}]`,
  ],
  [
    'empty parts of a selector',
    'endpointSelector:\n  matchLabels:\n  matchExpressions:\ningress: [{}]',
    '{endpointSelector: {matchLabels: {}, matchExpressions: []}, ingress: [{}]}',
  ],
  [
    'empty sections of a NetworkPolicy',
    policyOf('{podSelector: , policyTypes: [Egress], ingress: , egress: }'),
    policyOf('{podSelector: {}, policyTypes: [Egress]}'),
  ],
  ['lines that end with CR', `# rules\r${egress('{}').replaceAll('\n', '\r')}`, egress('{}')],
];

for (const [name, written, plain] of SAME)
  test(`reads ${name}`, () => assert.deepEqual(parsePolicy(written, 'f'), parsePolicy(plain, 'f')));

const DOUBLING = Array.from({ length: 40 }, (_, at) => `- &a${at + 1} [*a${at}, *a${at}]`).join('\n');

rejects([
  { name: 'aliases that grow exponentially', text: `- &a0 x\n${DOUBLING}`, says: 'more than 16 MiB' },
  { name: 'an alias in its own value', text: '&a {<<: *a}', says: '"*a" has no anchor' },
  { name: 'an alias of another document', text: `&a\n${egress('{}')}\n---\n*a`, says: 'in this document' },
  { name: 'a merge of a text', text: egress('<<: text'), says: '<< takes an object' },
  { name: 'a pattern without quotes', text: egress('toFQDNs: [matchPattern: *.a.test]'), says: 'in quotes' },
  { name: 'a star without quotes', text: egress('toFQDNs: [matchPattern: * ]'), says: 'in quotes' },
  { name: 'an empty endpointSelector', text: 'endpointSelector:\ningress: [{}]', says: '{} selects every' },
  { name: 'an empty list of peers', text: egress('toEndpoints:'), says: 'is empty (null)' },
  {
    name: 'a variable',
    text: egress('toCIDRSet:\n  - cidr: ${OFFICE}'),
    says: '"${OFFICE}" contains a variable',
  },
  { name: 'a variable in braces', text: egress('toCIDR: [${OFFICE}]'), says: 'does not replace variables' },
  { name: 'a template', text: egress('toCIDR:\n  - {{ .Values.office }}'), says: 'is a template' },
  {
    name: 'a condition of a template',
    text: `{{- if .a }}\n${egress('{}')}\n{{- end }}`,
    says: 'helm template',
  },
  {
    name: 'an empty peer selector',
    text: policyOf('{podSelector: {}, ingress: [from: [podSelector: ]]}'),
    says: 'write {} to select all',
  },
  { name: 'Markdown', text: '```json\n[]\n```', says: 'of Markdown' },
  { name: 'a no-break space', text: 'endpointSelector:\u00a0{}\ningress: [{}]', says: 'no-break spaces' },
  { name: 'a URL', text: egress('toFQDNs: [matchName: https://api.test]'), says: 'only the host of a URL' },
  {
    name: 'two ports in one',
    text: egress('toPorts: [ports: [port: "80,443"]]'),
    says: 'one value in each entry',
  },
  { name: 'a range in port', text: egress('toPorts: [ports: [port: 80-90]]'), says: 'endPort: 8099' },
  { name: 'a name as a CIDR', text: egress('toCIDR: [api.test]'), says: 'names need toFQDNs' },
]);
