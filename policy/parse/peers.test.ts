import { rejects, rule } from './invalid-policy.test-support.ts';

const SELECTOR = '$[0].ingress[0].fromEndpoints[0]';

rejects([
  {
    name: 'null as a list of peers',
    text: 'endpointSelector: {}\ningress:\n- fromEndpoints:\n',
    says: 'f:3:17: $.ingress[0].fromEndpoints: is empty (null); write a list',
  },
  {
    name: 'two peer fields in one item',
    text: rule({ fromEndpoints: [{}], fromCIDR: ['10.0.0.0/8'] }),
    says: '$[0].ingress[0]: combining fromEndpoints and fromCIDR is not supported; write two entries',
  },
  {
    name: 'CIDR with host bits',
    text: rule({ fromCIDR: ['10.0.0.1/8'] }),
    says: 'has host bits set; write 10.0.0.0/8',
  },
  {
    name: 'invalid CIDR',
    text: rule({ fromCIDR: ['10.0/8'] }),
    says: '"10.0/8" is not a CIDR; write address/length',
  },
  {
    name: 'CIDR with an invalid prefix length',
    text: rule({ fromCIDR: ['10.0.0.0/33'] }),
    says: 'the prefix length must be between 0 and 32',
  },
  {
    name: 'IPv4-mapped IPv6 address',
    text: rule({ fromCIDR: ['::ffff:10.0.0.0/104'] }),
    says: 'is an IPv4-mapped IPv6 address; write it as IPv4',
  },
  {
    name: 'address without prefix length in a CIDR set',
    text: rule({ fromCIDRSet: [{ cidr: '10.0.0.1' }] }),
    says: 'has no prefix length; write',
  },
  {
    name: 'IPv6 address without prefix length in a CIDR set',
    text: rule({ fromCIDRSet: [{ cidr: '2001:db8::1' }] }),
    says: '2001:db8::1/128',
  },
  {
    name: 'exception outside of the CIDR',
    text: rule({ fromCIDRSet: [{ cidr: '10.0.0.0/8', except: ['11.0.0.0/16'] }] }),
    says: '.except[0]: 11.0.0.0/16 is not within 10.0.0.0/8',
  },
  {
    name: 'CIDR group',
    text: rule({ fromCIDRSet: [{ cidrGroupRef: 'x' }] }),
    says: 'CIDR groups are not supported yet',
  },
  {
    name: 'unknown entity',
    text: rule({ fromEntities: ['wold'] }),
    says: '"wold" is not an entity; did you mean "world"?',
  },
  {
    name: 'fromRequires with ports but no peer',
    text: rule({ fromRequires: [{}], toPorts: [{ ports: [{ port: 80 }] }] }),
    says: '$[0].ingress[0]: has fromRequires and toPorts but no peer; fromRequires only restricts other peers; add a peer',
  },
  {
    name: 'toRequires in a deny rule',
    text: '[{"endpointSelector": {}, "egressDeny": [{"toEntities": ["all"], "toRequires": [{}]}]}]',
    says: '$[0].egressDeny[0]: has toRequires in a deny rule; toRequires restricts what is allowed',
  },
  {
    name: 'invalid label value',
    text: rule({ fromEndpoints: [{ matchLabels: { id: 'a b' } }] }),
    says: `${SELECTOR}.matchLabels.id: "a b" is not a valid label value`,
  },
  {
    name: 'invalid label key',
    text: rule({ fromEndpoints: [{ matchLabels: { 'a b': 'x' } }] }),
    says: `${SELECTOR}.matchLabels["a b"]: "a b" is not a valid label key`,
  },
  {
    name: 'number as a label value',
    text: 'endpointSelector: {matchLabels: {v: 1.10}}\ningress: [{}]',
    says: 'f:1:37: $.endpointSelector.matchLabels.v: is a number; write a string, "1.10"',
  },
  {
    name: 'selector for the world',
    text: rule({ fromEndpoints: [{ matchLabels: { 'reserved:world': '' } }] }),
    says: 'does not select endpoints; use an entity',
  },
  {
    name: 'label source that endpoints do not have',
    text: rule({ fromEndpoints: [{ matchLabels: { 'cidr:x': '' } }] }),
    says: 'endpoints have no labels with source cidr',
  },
  {
    name: 'unknown weir: label',
    text: rule({ fromEndpoints: [{ matchLabels: { 'weir:net': 'x' } }] }),
    says: 'did you mean "weir:network"?',
  },
  {
    name: 'unknown operator',
    text: rule({ fromEndpoints: [{ matchExpressions: [{ key: 'id', operator: 'inn', values: ['a'] }] }] }),
    says: `${SELECTOR}.matchExpressions[0].operator: "inn" is not an operator; did you mean "In"?`,
  },
  {
    name: 'In without values',
    text: rule({ fromEndpoints: [{ matchExpressions: [{ key: 'id', operator: 'In' }] }] }),
    says: 'has no values for In',
  },
  {
    name: 'Exists with values',
    text: rule({ fromEndpoints: [{ matchExpressions: [{ key: 'id', operator: 'Exists', values: ['a'] }] }] }),
    says: 'has values for Exists',
  },
]);
