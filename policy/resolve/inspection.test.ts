/** `weir.inspect` with imported rules, which have forms that labels lack. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { Container } from './container.test-support.ts';

const PORTS = ['80', '443', '8443', '22', '443/udp', '22/udp'];

/** The container may reach `*.a.io` and `b.io` as the fields say. */
function inspected(fields: string, except = ''): Container {
  const item = `{toFQDNs: [{matchPattern: "*.a.io"}, {matchName: b.io}], ${fields}}`;
  const other = '{toCIDR: [192.0.2.1], toPorts: [{ports: [{port: 443}]}]}';
  return new Container([`weir:inspect=all${except && ` except ${except}`}`], {
    imported: [`egress: [${item}, ${other}]`],
  });
}

const on = (ports: number[], more = ''): string =>
  `toPorts: [{ports: [${ports.map((port) => `{port: ${port}}`).join()}], ${more}}]`;
const treatments = (container: Container, name: string): string =>
  PORTS.map((port) => container.treatment(`${name}:${port}`)).join(' ');

test('an inspected name keeps the ports that its rule names, without QUIC; one without ports only 80 and 443', () => {
  for (const [fields, expected] of [
    ['', 'http open closed closed closed closed'],
    ['toPorts: []', 'http open closed closed closed closed'],
    [on([80, 443, 8443, 22]), 'http open open direct closed direct'],
    [on([22]), 'closed closed closed direct closed direct'],
    [on([8443]), 'closed closed open closed closed closed'],
    [on([80, 8443], 'rules: {http: [{}]}'), 'http closed open closed closed closed'],
    [on([8443, 22], 'rules: {kafka: [{}]}'), 'closed closed kafka kafka closed closed'],
    [on([80, 443], 'serverNames: [x.a.io]'), 'pass open closed closed closed closed'],
    [on([8443], 'originatingTLS: {secret: {name: s}}'), 'closed closed http closed closed closed'],
  ] as const)
    assert.equal(treatments(inspected(fields), 'x.a.io'), expected, fields);
});

test('inspection leaves items for addresses and for ICMP as they are', () => {
  const container = inspected('icmps: [{fields: [{type: 8}]}]');
  assert.equal(container.reached('b.io:8/icmp b.io:443 b.io:80'), 'b.io:8/icmp');
  assert.equal(container.treatment('192.0.2.1:443'), 'direct');
});

test('an inspected name lets no other site at its address be reached', () => {
  const container = inspected('');
  assert.equal(container.treatment('b.io:443', 'c.io'), 'refuse');
  assert.deepEqual(
    ['b.io', 'c.io'].map((host) => container.sends('b.io:80', 'GET /', host)),
    [true, false],
  );
});

test('inspection keeps the server names and requests of a rule as limits', () => {
  const named = inspected(on([443], 'serverNames: [x.a.io, b.io]'));
  assert.deepEqual(
    ['x.a.io', 'y.a.io'].map((name) => named.treatment(`${name}:443`)),
    ['open', 'refuse'],
  );
  const reading = inspected(on([8443], 'rules: {http: [{method: GET}]}'));
  assert.deepEqual(
    ['GET /', 'PUT /'].map((request) => reading.sends('b.io:8443', request)),
    [true, false],
  );
});

test('an exempt name passes with its own server name and keeps its other ports', () => {
  const container = inspected('', 'x.a.io,b.io');
  for (const name of ['x.a.io', 'b.io'])
    assert.equal(treatments(container, name).replace(/^\w+ /, ''), 'pass pass direct closed direct', name);
  assert.equal(container.treatment('b.io:80'), 'direct');
  assert.equal(container.treatment('b.io:443', 'c.io'), 'refuse');
  assert.equal(treatments(container, 'y.a.io'), 'http open closed closed closed closed');
  assert.equal(treatments(inspected(on([22]), 'b.io'), 'b.io'), 'closed closed closed direct closed direct');
});

test('an exempt name gets no HTTPS if the server names of its rule omit it', () => {
  assert.equal(inspected(on([443], 'serverNames: [x.a.io]'), 'b.io').treatment('b.io:443'), 'closed');
});

test('without default deny, inspection lifts no rule on server names', () => {
  const ports = '[{ports: [{port: 1, endPort: 65535}], serverNames: [x.a.io]}]';
  const rule = `egress: [{toFQDNs: [{matchPattern: "*.a.io"}, {matchName: b.io}], toPorts: ${ports}}]`;
  const treated = (...others: string[]): string[] => {
    const imported = [`${rule}, enableDefaultDeny: {egress: false}`, ...others];
    const container = new Container(['weir:inspect=all except b.io'], { imported });
    return ['x.a.io:443', 'b.io:443', 'z.a.io:22', 'x.a.io:22'].map((each) => container.treatment(each));
  };
  assert.deepEqual(treated(), ['open', 'refuse', 'refuse', 'pass']);
  assert.deepEqual(treated('egress: [{toCIDR: [192.0.2.1]}]'), ['open', 'closed', 'closed', 'closed']);
});
