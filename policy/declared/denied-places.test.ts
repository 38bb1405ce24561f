import assert from 'node:assert/strict';
import test from 'node:test';
import { RESERVED } from '../../base/identity/index.ts';
import { passesOtherProtocols } from '../requests/server-name.ts';
import { Container } from '../resolve/container.test-support.ts';
import { decide } from '../resolve/decide.ts';
import { type Place, placeLabel, placeRules } from './denied-places.ts';

const container = (id: number, ...labels: string[]) => ({ id, labels: [...labels, 'weir:network=front'] });
const PEERS = {
  host: { id: RESERVED.host, labels: ['reserved:host'] },
  web: container(300),
};

/** Returns the peers and ports that a container with these labels is denied. */
function denied(
  labels: string[],
  targets = ['22', '23', '443', '443/17'],
  mode: 'on' | 'off' = 'on',
): string[] {
  const { entries } = new Container(labels, { mode }).resolve(PEERS.web);
  return Object.entries(PEERS).flatMap(([name, peer]) => {
    const ports = targets.filter((target) => {
      const [port, protocol = 6] = target.split('/').map(Number);
      return (
        decide(entries, { direction: 'egress', peer, sameNetwork: true, protocol, port: port! }).verdict ===
        'deny'
      );
    });
    return ports.length === 0 ? [] : `${name} ${ports.join(' ')}`;
  });
}

test("a place is denied on the entry's ports, except where the proxy decides", () => {
  const at = (place: Place, entry: string): string[] => denied([placeLabel(place, entry)]);
  assert.deepEqual(at('host', 'a.io:22'), ['host 22']);
  assert.deepEqual(at('host', '.a.io'), ['host 22 23 443/17']);
  assert.deepEqual(at('host', 'a.io:443 PUT /a'), ['host 443/17']);
  assert.deepEqual(denied([placeLabel('host', 'a.io')], undefined, 'off'), []);
});

test('an external address is denied, and no other', () => {
  const client = new Container(
    ['192.0.2.7', '2001:db8::7'].map((address) => placeLabel({ address }, 'a.io:22')),
  );
  assert.equal(
    client.reached('192.0.2.7:22 192.0.2.7:23 192.0.2.8:22 2001:db8::7:22 2001:db8::8:22'),
    '192.0.2.7:23 192.0.2.8:22 2001:db8::8:22',
  );
});

test('a place refuses other protocols than TLS on port 443, in which the proxy could not read the name', () => {
  const client = new Container(['weir:egress-deny=a.io', placeLabel({ address: '192.0.2.7' }, 'a.io')]);
  const passes = (target: string): boolean => {
    const filter = client.filter(target);
    return filter?.kind === 'tls' && passesOtherProtocols(filter);
  };
  assert.deepEqual(['192.0.2.7:443', '192.0.2.8:443'].map(passes), [false, true]);
});

test('the rule of a place names its entry, and a stored place of an earlier release denies nothing', () => {
  const rules = placeRules('host a.io:22');
  assert.deepEqual(rules[0]?.labels, ['weir:from=weir.egress-deny=a.io:22']);
  assert.deepEqual(denied(['weir:egress-deny-at=container:web a.io:22', 'weir:alias=a.io']), []);
  assert.deepEqual(['', 'host db:22'].flatMap(placeRules), []);
});

test('QUIC to hosts and containers is denied if a denied name of HTTPS still resolves', () => {
  const quic = (entry: string): string[] =>
    denied([`weir:egress-deny=${entry}`], ['80/17', '443', '443/17', '8080/17', '8443/17']);
  const everywhere = (ports: string): string[] => Object.keys(PEERS).map((name) => `${name} ${ports}`);
  assert.deepEqual(quic('a.io:443'), everywhere('443/17'));
  assert.deepEqual(quic('a.io:8443 DELETE /.*'), everywhere('8443/17'));
  for (const entry of ['a.io', 'a.io:80', 'a.io:22', 'a.io:8080 DELETE', '*:443'])
    assert.deepEqual(quic(entry), [], entry);
  assert.equal(new Container(['weir:egress-deny=a.io:443']).reached('b.io:443/udp'), 'b.io:443/udp');
});
