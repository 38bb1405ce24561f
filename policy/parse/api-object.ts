/**
 * Turns the NetworkPolicy and Cilium policy objects of a Kubernetes cluster into weir's rules, when weir is the network
 * of that cluster's pods. The objects come from the API server, and keep the meaning that they have there. A namespace
 * is a real namespace here, whereas in an imported file it stands for a Docker network (kubernetes-object.ts).
 *
 * An object is already stored in Kubernetes and cannot be refused like a file. Ignoring an invalid one would leave its
 * pods unprotected, so it yields rules that fail closed (`closedRules`). The "subject" of a rule is the selector for
 * the pods to which the rule applies.
 */
import { UserError } from '../../base/core/index.ts';
import { withOrigin } from '../origin.ts';
import type { Direction } from '../resolve/entry.ts';
import type { EgressItem, IngressItem, LabelSelector, PortRule, Rule } from '../rule.ts';
import {
  excludesPods,
  podsIn,
  readCiliumPeer,
  readCiliumSubject,
  readPods,
  readService,
} from './api-selector.ts';
import { Field, Source } from './field.ts';
import type { Kind } from './kubernetes-object.ts';
import { parseNetworkPolicy } from './network-policy.ts';
import { parseLooseCidr } from './peers.ts';
import { parsePodPort } from './ports.ts';
import { parseRule } from './rule.ts';

export interface ApiObject {
  kind: Kind;
  name: string;
  /** The object's namespace; undefined for the clusterwide kind. */
  namespace?: string;
  uid: string;
  spec?: unknown;
  specs?: unknown;
}

/** The rules of an object. Named ports, services and the entity kube-apiserver are not resolved yet. */
export interface ApiPolicy {
  /** The parsed rules. If there is a `problem`, they allow nothing, and deny at least what the object would deny. */
  rules: Rule[];
  problem?: string;
}

type Spec = Record<string, unknown>;

const DIRECTIONS: readonly Direction[] = ['ingress', 'egress'];
const SECTIONS = ['ingress', 'ingressDeny', 'egress', 'egressDeny'];
const OTHER_FIELDS = [
  'podSelector',
  'policyTypes',
  'endpointSelector',
  'enableDefaultDeny',
  'labels',
  'description',
  'log',
];
/** Matches the fields of allow items that restrict what other rules allow. */
const RESTRICTING = /"(fromRequires|toRequires|authentication)":/;
/** Matches the labels that record a rule's origin. They are removed if an object sets them itself. */
const OWN_LABEL = /^weir:|^\w+:io\.cilium\.k8s\.policy\./;

/** A source whose errors have only a path, because an API object has no lines. */
class ObjectSource extends Source {
  override error(_offset: number, path: string, text: string): UserError {
    return new UserError('POLICY_INVALID', `${path}: ${text}`.replace(/[\s\p{Cc}]+/gu, ' '));
  }
}
const SOURCE = new ObjectSource('');

/**
 * Parses an object. Invalid contents never throw: the result then has a `problem`. `refusal` is the caller's reason to
 * treat the object as invalid, such as its size. With `keepsDenials: false`, the object's deny rules are not parsed either,
 * and a denial of all peers replaces them.
 */
export function parseApiObject(
  object: ApiObject,
  refusal?: { problem: string; keepsDenials: boolean },
): ApiPolicy {
  const { kind, name, namespace, uid } = object;
  const finish = ({ labels = [], ...rule }: Rule): Rule => {
    const own = {
      ...rule,
      labels: labels.filter((label) => !OWN_LABEL.test(label)),
      isOfKubernetes: true as const,
    };
    return withOrigin(own, { kind, name, network: namespace, uid });
  };
  const specs = objectSpecs(object);
  const parsed =
    refusal?.problem ?? attempt(() => specs.map(([path, spec]) => parseSpec(object, spec, path)));
  if (typeof parsed !== 'string') return { rules: parsed.map(finish) };
  const closed = specs.flatMap(([, spec]) => closedRules(object, spec, refusal?.keepsDenials ?? true));
  return { rules: closed.map(finish), problem: parsed };
}

/** Calls `parse`, and returns the message instead of the result if it throws a UserError. */
function attempt<T extends object>(parse: () => T): T | string {
  try {
    return parse();
  } catch (error) {
    if (error instanceof UserError) return error.message;
    throw error;
  }
}

function objectSpecs({ spec, specs }: ApiObject): [path: string, spec: Spec][] {
  const all = [specs ?? []].flat().map((each, at): [string, Spec] => [`specs[${at}]`, asSpec(each)]);
  return spec === undefined || spec === null ? all : [['spec', asSpec(spec)], ...all];
}

/** Returns the fields of a value without those that are null. */
function asSpec(value: unknown): Spec {
  return Object.fromEntries(Object.entries(value ?? {}).filter(([, each]) => each !== null));
}

function toField(node: unknown, path = 'spec'): Field {
  return new Field({ source: SOURCE, node, path, offset: 0, depth: 0 });
}

function isEmptyList(value: unknown): boolean {
  return value === undefined || (Array.isArray(value) && value.length === 0);
}

function parseSpec({ kind, namespace }: ApiObject, spec: Spec, path: string): Rule {
  const shared = { port: parsePodPort, cidr: parseLooseCidr };
  if (kind === 'NetworkPolicy') {
    return parseNetworkPolicy(toField({ podSelector: {}, ...spec }), {
      ...shared,
      subject: (field) => readPods(namespace, field),
      peer: (pods, namespaces) => readPods(namespace, pods, namespaces),
      ignoresOmitted: true,
    });
  }
  const field = toField(
    Object.fromEntries(Object.entries(spec).filter(([, value]) => !isEmptyList(value))),
    path,
  );
  if (field.names().includes('nodeselector'))
    field.fail('has a nodeSelector', 'write rules of the host firewall for `weir policy import`');
  const rule = parseRule(field, {
    ...shared,
    subject: (each) => readCiliumSubject(each, namespace),
    peer: (each) => readCiliumPeer(each, namespace),
    service: readService,
  });
  for (const item of [...(rule.ingress ?? []), ...(rule.egress ?? [])]) checkItem(field, item);
  return rule;
}

function checkItem(field: Field, { fromRequires, toRequires, toPorts = [] }: IngressItem & EgressItem): void {
  if (fromRequires ?? toRequires)
    field.fail(
      'has fromRequires or toRequires, which would keep out the probes of the node',
      'write a deny rule',
    );
  if (toPorts.some(usesSecret))
    field.fail(
      "refers to a secret, and weir's secrets are not offered to pods",
      'remove terminatingTLS, originatingTLS and secret',
    );
}

function usesSecret({ terminatingTLS, originatingTLS, rules }: PortRule): boolean {
  const inHeader = rules?.http?.some(({ headerMatches }) => headerMatches?.some(({ secret }) => secret));
  return (terminatingTLS ?? originatingTLS) !== undefined || inHeader === true;
}

/**
 * Returns rules that fail closed for a spec that cannot be enforced: default deny, and the spec's deny rules. If these
 * cannot be used either, a rule denies all peers.
 */
function closedRules(object: ApiObject, spec: Spec, keepsDenials: boolean): Rule[] {
  const endpointSelector = closedSubject(object, spec);
  if (endpointSelector === undefined) return [];
  const defaults = asSpec(spec['enableDefaultDeny']);
  return objectDirections(object, spec).map((direction): Rule => {
    const section = `${direction}Deny` as const;
    const own = { endpointSelector: {}, [section]: spec[section] };
    const isRestricting = RESTRICTING.test(JSON.stringify(spec[direction] ?? []));
    const enableDefaultDeny = { [direction]: defaults[direction] !== false };
    // An empty item allows no peer. It only turns on default deny.
    const rule = { endpointSelector, [direction]: [{}], enableDefaultDeny };
    if (isEmptyList(spec[section]) && !isRestricting) return rule;
    // A string stands for a failure, as from `attempt`. It leads to the denial of all peers.
    const parsed = keepsDenials && !isRestricting ? attempt(() => parseSpec(object, own, 'spec')) : '';
    const all = direction === 'ingress' ? { fromEntities: ['all'] } : { toEntities: ['all'] };
    return { ...rule, [section]: typeof parsed === 'string' ? [all] : parsed[section] };
  });
}

/**
 * Returns the subjects for `closedRules`: undefined if the spec is not for pods, and all pods in the object's scope if
 * its selector is invalid.
 */
function closedSubject({ kind, namespace }: ApiObject, spec: Spec): LabelSelector | undefined {
  const selector = spec[kind === 'NetworkPolicy' ? 'podSelector' : 'endpointSelector'];
  if (selector === undefined) return 'nodeSelector' in spec ? undefined : podsIn(namespace);
  const field = toField(selector);
  const read = attempt(() =>
    kind === 'NetworkPolicy' ? readPods(namespace, field) : readCiliumSubject(field, namespace),
  );
  if (typeof read !== 'string') return read;
  return excludesPods(field) ? undefined : podsIn(namespace);
}

/** Returns the directions that a spec has rules for, or both if that cannot be determined. */
function objectDirections({ kind }: ApiObject, spec: Spec): readonly Direction[] {
  if (Object.keys(spec).some((key) => !SECTIONS.includes(key) && !OTHER_FIELDS.includes(key)))
    return DIRECTIONS;
  const named = kind === 'NetworkPolicy' ? [spec['policyTypes'] ?? []].flat() : Object.keys(spec);
  const found = DIRECTIONS.filter((direction) =>
    named.some((name) => String(name).toLowerCase().startsWith(direction)),
  );
  return found.length > 0 ? found : DIRECTIONS;
}
