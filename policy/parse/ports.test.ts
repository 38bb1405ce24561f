import assert from 'node:assert/strict';
import test from 'node:test';
import { parsePolicy } from './parse.ts';
import { rejects, rule } from './invalid-policy.test-support.ts';

function ports(...specs: unknown[]): string {
  return rule({ toPorts: [{ ports: specs }] });
}

function icmp(...fields: unknown[]): string {
  return rule({ icmps: [{ fields }] });
}

rejects([
  { name: 'empty list of ports', text: ports(), says: '.toPorts[0].ports: has no ports' },
  { name: 'missing port', text: ports({ protocol: 'TCP' }), says: '.ports[0]: has no port' },
  {
    name: 'hexadecimal port',
    text: ports({ port: '0x50' }),
    says: '"0x50" is not a valid port; write a decimal number',
  },
  { name: 'octal port', text: ports({ port: '0120' }), says: '"0120" is not a valid port' },
  {
    name: 'port above 65535',
    text: ports({ port: 65536 }),
    says: 'f:1:66: $[0].ingress[0].toPorts[0].ports[0].port: 65536 is not a valid port',
  },
  { name: 'negative port', text: ports({ port: -1 }), says: '"-1" is not a valid port' },
  { name: 'port with a fraction', text: ports({ port: 80.5 }), says: '"80.5" is not a valid port' },
  {
    name: 'boolean port',
    text: ports({ port: true }),
    says: 'is a boolean; write a number or a string',
  },
  { name: 'unknown service name', text: ports({ port: 'htpp' }), says: 'did you mean "http"?' },
  {
    name: 'protocol without ports',
    text: ports({ port: '0', protocol: 'ICMP' }),
    says: '"ICMP" has no ports',
  },
  { name: 'unknown protocol', text: ports({ port: 1, protocol: 'TPC' }), says: 'did you mean "TCP"?' },
  { name: 'unsupported protocol', text: ports({ port: 0, protocol: 'VRRP' }), says: 'not supported yet' },
  {
    name: 'empty list of ICMP types',
    text: rule({ icmps: [{ fields: [] }] }),
    says: '.fields: has no ICMP types',
  },
  { name: 'icmps without fields', text: rule({ icmps: [{}] }), says: '.icmps[0]: has no ICMP types' },
  { name: 'missing ICMP type', text: icmp({ family: 'IPv4' }), says: '.fields[0]: has no type' },
  {
    name: 'ICMP type above 255',
    text: icmp({ type: 256 }),
    says: '"256" is not an ICMP type of IPv4; write a number',
  },
  { name: 'hexadecimal ICMP type', text: icmp({ type: '0x8' }), says: '"0x8" is not an ICMP type' },
  { name: 'negative ICMP type', text: icmp({ type: -1 }), says: '"-1" is not an ICMP type' },
  {
    name: 'ICMP type with the name of an object property',
    text: icmp({ type: 'constructor' }),
    says: 'is not an ICMP type',
  },
  {
    name: 'ICMP type of the other family',
    text: icmp({ type: 'PacketTooBig' }),
    says: 'f:1:65: $[0].ingress[0].icmps[0].fields[0].type: "PacketTooBig" is not an ICMP type of IPv4',
  },
  {
    name: 'misspelt ICMP type',
    text: icmp({ family: 'IPv6', type: 'EchoRequst' }),
    says: 'is not an ICMP type of IPv6; write "EchoRequest"',
  },
  {
    name: 'unknown address family',
    text: icmp({ family: 'IPv5', type: 8 }),
    says: '"IPv5" is not an address family; did you mean "IPv4"?',
  },
  {
    name: 'toPorts and icmps in one item',
    text: rule({ toPorts: [], icmps: [{ fields: [{ type: 8 }] }] }),
    says: '$[0].ingress[0].icmps: cannot be combined with toPorts; write two entries, which are ORed',
  },
  { name: 'endPort below port', text: ports({ port: 80, endPort: 79 }), says: '79 is below port 80' },
  {
    name: 'endPort with port 0',
    text: ports({ port: 0, endPort: 79 }),
    says: 'cannot be combined with port 0',
  },
  {
    name: 'endPort with a service name',
    text: ports({ port: 'http', endPort: 90 }),
    says: 'cannot be combined with a service name',
  },
]);

test('parses ICMP types by number and name to numbers', () => {
  const text = icmp(
    { type: 8 },
    { type: '3', family: 'ipv4' },
    { TYPE: 'echorequest', Family: 'IPv6' },
    { type: 'EchoReply' },
    { type: 'ExtendedEchoReply', family: 'IPv6' },
  );
  assert.deepEqual(parsePolicy(text, 'f')[0]?.ingress, [
    {
      icmps: [
        {
          fields: [
            { family: 'IPv4', type: 8 },
            { family: 'IPv4', type: 3 },
            { family: 'IPv6', type: 128 },
            { family: 'IPv4', type: 0 },
            { family: 'IPv6', type: 161 },
          ],
        },
      ],
    },
  ]);
});
