/**
 * The JSON schema of a policy file, for editors; scripts/generate writes it to docs/schemas/policy.json. It
 * recognizes the format of a document as ../parse/parse.ts does: rules, Kubernetes objects, a Compose file or a backup.
 *
 * It accepts what the parser accepts, if the keys have their documented case. It checks fields, types and enumerated
 * values, and leaves most meanings to `weir policy validate`, such as whether `except` lies within `cidr`.
 */
import { API_VERSIONS, type Kind } from '../parse/kubernetes-object.ts';
import { anyCase, choose, hasAny, list, object, orEmpty, ref, type Schema, TEXT } from './forms.ts';
import { END_PORT, PORT, RULE_DEFINITIONS, SELECTOR } from './rule.ts';

const ANY: Schema = {};
const IGNORED_METADATA =
  `labels annotations creationTimestamp deletionGracePeriodSeconds deletionTimestamp finalizers
  generateName generation managedFields ownerReferences resourceVersion selfLink description`.split(/\s+/);

const metadata = object(
  {
    name: { type: 'string', pattern: '^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$' },
    namespace: { type: 'string', description: 'The Docker network to which the policy applies.' },
    uid: TEXT,
    ...Object.fromEntries(IGNORED_METADATA.map((name) => [name, ANY])),
  },
  'name',
);

function networkPolicyItems(side: 'from' | 'to'): Schema {
  const peer = object({
    podSelector: ref('selector'),
    namespaceSelector: ref('selector'),
    ipBlock: ref('range'),
  });
  const port = object({ port: PORT, endPort: END_PORT, protocol: anyCase(['TCP', 'UDP', 'SCTP']) });
  return orEmpty(list(object({ [side]: list({ ...peer, minProperties: 1 }), ports: list(port) })));
}

const networkPolicySpec = object(
  {
    podSelector: orEmpty(SELECTOR),
    policyTypes: orEmpty(list({ enum: ['Ingress', 'Egress'] })),
    ingress: networkPolicyItems('from'),
    egress: networkPolicyItems('to'),
  },
  'podSelector',
);

function policyObject(kind: Kind): Schema {
  const head = {
    apiVersion: { const: API_VERSIONS[kind] },
    kind: ANY,
    metadata: ref('metadata'),
    status: ANY,
  };
  if (kind === 'NetworkPolicy') return object({ ...head, spec: networkPolicySpec }, 'metadata', 'spec');
  const fields = { ...head, description: TEXT, spec: ref('rule'), specs: list(ref('rule')) };
  return { ...object(fields, 'metadata'), ...hasAny('spec', 'specs') };
}

const KINDS = Object.keys(API_VERSIONS) as Kind[];
const LIST_KIND = { type: 'string', pattern: 'List$' };
const ofKind = (kind: Schema): Schema => ({ properties: { kind } });

const kubernetesObject: Schema = {
  type: 'object',
  required: ['apiVersion', 'kind'],
  ...ofKind({ anyOf: [{ enum: [...KINDS, 'List'] }, LIST_KIND] }),
  ...choose(
    KINDS.map((kind) => [ofKind({ const: kind }), policyObject(kind)]),
    object({ apiVersion: ANY, kind: ANY, metadata: ANY, items: list(ref('kubernetesObject')) }, 'items'),
  ),
};

function oneOrList(schema: Schema): Schema {
  return choose([[{ type: 'array' }, list(schema)]], schema);
}

/** The other parts of a Compose file are not weir's to check. */
const composeFile: Schema = {
  properties: {
    'x-weir-policy': oneOrList(ref('rule')),
    services: { additionalProperties: { properties: { 'x-weir-policy': oneOrList(ref('serviceRule')) } } },
  },
};
const IS_COMPOSE: Schema = { not: { propertyNames: { not: { pattern: '^(services$|x-weir)' } } } };

/** A file of `weir cluster backup`, which nobody edits. */
const backup: Schema = { properties: { version: { enum: [1, '1'] }, entries: list({ type: 'object' }) } };

/** The conditions name the type, because an editor would else take a rule without a key yet for a Kubernetes object. */
const document: Schema = {
  type: 'object',
  ...choose(
    [
      [{ type: 'object', ...hasAny('kind', 'apiVersion') }, ref('kubernetesObject')],
      [{ type: 'object', ...IS_COMPOSE }, ref('composeFile')],
    ],
    ref('rule'),
  ),
};

export const POLICY_SCHEMA: Schema = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  title: 'A policy file of weir',
  description:
    'Rules, Kubernetes policy objects or a Compose file. Run `weir help reference/policy` for the format.',
  ...choose([[{ type: 'object', required: ['cluster', 'entries'] }, backup]], oneOrList(ref('document'))),
  definitions: { document, kubernetesObject, metadata, composeFile, ...RULE_DEFINITIONS },
};
