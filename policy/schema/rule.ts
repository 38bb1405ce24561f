/** The JSON schema of a rule and its parts. schema.test.ts compares it with the parsers of ../parse/. */
import { ICMP_FAMILIES, icmpTypeNames } from '../parse/item.ts';
import { ROLES } from '../parse/kafka-rule.ts';
import { KAFKA_API_KEYS } from '../requests/kafka.ts';
import { type AuthenticationMode, ENTITIES, type Operator, type Protocol } from '../rule.ts';
import {
  anyCase,
  BOOLEAN,
  choose,
  described,
  exclusive,
  hasAny,
  list,
  object,
  orEmpty,
  ref,
  type Schema,
  TEXT,
  TEXT_OR_NUMBER,
} from './forms.ts';

const OPERATORS: Operator[] = ['In', 'NotIn', 'Exists', 'DoesNotExist'];
const PROTOCOLS: Protocol[] = ['TCP', 'UDP', 'SCTP', 'ANY'];
const MODES: AuthenticationMode[] = ['required', 'disabled', 'test-always-fail'];
const SECTIONS = ['ingress', 'ingressDeny', 'egress', 'egressDeny'];

export const PORT: Schema = { type: ['integer', 'string'], minimum: 0, maximum: 65_535 };
export const END_PORT = described('The last port of a range.', { ...PORT, pattern: '^[0-9]{1,5}$' });
const CIDR: Schema = { type: 'string', pattern: '^[0-9A-Fa-f:.]+(/[0-9]+)?$' };

const expression = object(
  { key: TEXT, operator: anyCase(OPERATORS), values: orEmpty(list(TEXT)) },
  'key',
  'operator',
);

export const SELECTOR = object({
  matchLabels: described(
    'Labels that must all have these values.',
    orEmpty({ type: 'object', additionalProperties: TEXT }),
  ),
  matchExpressions: described('Conditions on labels that must all hold.', orEmpty(list(expression))),
});

const name: Schema = {
  ...object({
    matchName: described('A DNS name, such as api.example.com.', TEXT),
    matchPattern: described('A pattern of DNS names, such as *.example.com.', TEXT),
  }),
  minProperties: 1,
  maxProperties: 1,
};

const secret = described(
  'A secret of `weir secret`.',
  object({ namespace: TEXT_OR_NUMBER, name: TEXT_OR_NUMBER }, 'name'),
);

const headerMatch = object(
  {
    name: TEXT,
    value: TEXT_OR_NUMBER,
    regex: TEXT_OR_NUMBER,
    secret: ref('secret'),
    mismatch: described(
      'What happens to a header that does not match, instead of a denial.',
      anyCase(['ADD', 'REPLACE', 'DELETE', 'LOG', '']),
    ),
  },
  'name',
);

/** YAML reads `- Name: value` without quotes as an object. */
const header: Schema = {
  type: ['string', 'object'],
  additionalProperties: TEXT_OR_NUMBER,
  // These keys show that the user has meant headerMatches.
  propertyNames: { not: anyCase(['name', 'value', 'regex']) },
  minProperties: 1,
  maxProperties: 1,
};

const http = object({
  method: described('A regular expression for the method, such as GET|HEAD.', TEXT_OR_NUMBER),
  path: described('A regular expression for the path, such as /v1/.*.', TEXT_OR_NUMBER),
  host: described('A regular expression for the host.', TEXT_OR_NUMBER),
  headers: described('Headers that a request must have, as "Name" or "Name: value".', list(header)),
  headerMatches: described(
    'Headers that are compared with a value, a pattern or a secret.',
    list(headerMatch),
  ),
});

const kafka = object({
  role: described('All requests of a producer or a consumer.', anyCase([...ROLES, ''])),
  apiKey: described('One type of request.', { ...TEXT_OR_NUMBER, examples: [...KAFKA_API_KEYS.keys()] }),
  apiVersion: TEXT_OR_NUMBER,
  clientID: TEXT_OR_NUMBER,
  topic: TEXT_OR_NUMBER,
});

const port = object(
  {
    port: described('A number or the name of a service; 0 means all ports.', PORT),
    endPort: END_PORT,
    protocol: described('The default is ANY.', anyCase([...PROTOCOLS, ''])),
  },
  'port',
);

const portRule = object(
  {
    ports: list(port, 1),
    rules: described('The requests that are allowed on these ports.', {
      ...object({ dns: list(ref('name')), http: list(http), kafka: list(kafka) }),
      minProperties: 1,
      maxProperties: 1,
    }),
    serverNames: described('The server names that a TLS handshake may have.', list(TEXT)),
    otherProtocols: described('With serverNames: also allows connections without TLS.', BOOLEAN),
    terminatingTLS: described('The certificate that the proxy shows to the client.', ref('tls')),
    originatingTLS: described("The TLS settings of the proxy's connection to the server.", ref('tls')),
  },
  'ports',
);

const icmpType = object(
  {
    family: anyCase(ICMP_FAMILIES),
    type: {
      type: ['integer', 'string'],
      minimum: 0,
      maximum: 255,
      examples: [...new Set(ICMP_FAMILIES.flatMap(icmpTypeNames))],
    },
  },
  'type',
);

/** Returns an item of `ingress` or `egress`. It has at most one kind of peer, and either ports or ICMP types. */
function item(side: 'from' | 'to', ownPeers: Record<string, Schema>): Schema {
  const peers = {
    [`${side}Endpoints`]: described('Containers, by their labels.', list(ref('selector'))),
    [`${side}CIDR`]: described('Addresses or ranges, such as 192.0.2.0/24.', list(CIDR)),
    [`${side}CIDRSet`]: described('Ranges with exceptions.', list(ref('range'))),
    [`${side}Entities`]: described('Built-in peers, such as world or host.', list({ enum: ENTITIES })),
    ...ownPeers,
  };
  const fields = {
    ...peers,
    [`${side}Requires`]: described('Labels that each allowed container must have.', list(ref('selector'))),
    toPorts: described('Ports, and the requests on them.', list(ref('portRule'))),
    icmps: described('ICMP types.', list(object({ fields: list(icmpType, 1) }, 'fields'))),
    authentication: object({ mode: { enum: MODES } }, 'mode'),
  };
  const dependencies = { ...exclusive(...Object.keys(peers)), ...exclusive('toPorts', 'icmps') };
  return { ...object(fields), dependencies };
}

const label = choose([[{ type: 'object' }, object({ key: TEXT, value: TEXT, source: TEXT }, 'key')]], TEXT);

const withoutSubject = {
  labels: described('Labels of the rule, by which it is replaced or deleted.', orEmpty(list(label))),
  description: TEXT,
  ingress: described('Allowed incoming connections; [{}] allows none.', list(ref('ingress'), 1)),
  ingressDeny: described('Denied incoming connections. They override allows.', list(ref('ingress'), 1)),
  egress: described('Allowed outgoing connections; [{}] allows none.', list(ref('egress'), 1)),
  egressDeny: described('Denied outgoing connections. They override allows.', list(ref('egress'), 1)),
  enableDefaultDeny: described(
    'With false, this rule does not turn on default deny for a direction.',
    object({ ingress: BOOLEAN, egress: BOOLEAN }),
  ),
  log: object({ value: { type: 'string', maxLength: 32 } }, 'value'),
  protect: described('Written by `weir protect`. Do not edit it.', { type: 'object' }),
};

const subjects = {
  endpointSelector: described('The containers to which the rule applies; {} selects all.', ref('selector')),
  nodeSelector: described('The hosts to whose firewall the rule applies.', ref('selector')),
};

const service = object({ k8sService: object({ serviceName: TEXT, namespace: TEXT }) }, 'k8sService');

export const RULE_DEFINITIONS: Record<string, Schema> = {
  rule: {
    ...object({ ...subjects, ...withoutSubject }),
    allOf: [hasAny(...Object.keys(subjects)), hasAny(...SECTIONS)],
    dependencies: exclusive(...Object.keys(subjects)),
  },
  serviceRule: { ...object(withoutSubject), ...hasAny(...SECTIONS) },
  ingress: item('from', { fromSets: described('Lists of `weir block`, with a nodeSelector.', list(TEXT)) }),
  egress: item('to', {
    toFQDNs: described('DNS names.', list(ref('name'))),
    toServices: described("Only the service of a Kubernetes cluster's DNS server.", list(service, 1)),
  }),
  selector: SELECTOR,
  range: object({ cidr: CIDR, except: list(CIDR) }, 'cidr'),
  portRule,
  name,
  secret,
  tls: object({ secret: ref('secret'), trustedCA: TEXT, certificate: TEXT, privateKey: TEXT }, 'secret'),
};
