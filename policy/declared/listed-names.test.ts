import assert from 'node:assert/strict';
import test from 'node:test';
import type { EgressItem } from '../rule.ts';
import { DeclaredRules } from './declared-rules.ts';

function egressOf(label: string, checksServerNames = true): EgressItem[] {
  return (
    new DeclaredRules({ mode: 'on', optionsOf: () => ({}), checksServerNames }).of([label])[0]?.egress ?? []
  );
}

/** Returns a line for each item with DNS names. */
function namesOf(text: string, checksServerNames = true): string[] {
  const items = egressOf(`container:weir.egress=${text}`, checksServerNames).filter(({ toFQDNs }) => toFQDNs);
  return items.map(({ toFQDNs = [], toPorts: [rule] = [], icmps }) => {
    const ports = rule?.ports.map(
      ({ port, endPort, protocol }) => `${port}${endPort ? `-${endPort}` : ''}/${protocol}`,
    );
    const names = toFQDNs.flatMap((name) => Object.values(name));
    const hosts = rule?.rules?.http?.map(({ host }) => host) ?? [];
    return [names, icmps ? 'ping' : ports, rule?.serverNames ?? hosts].join(' ').trim();
  });
}

test('all names of a label that allow TCP 443 share one list of server names', () => {
  assert.deepEqual(namesOf('a.io:443, *.b.io:442-450/tcp, c.io:22/tcp, a.io:443/tcp, d.io:443/udp'), [
    '*.b.io 442/TCP,444-450/TCP',
    'c.io 22/TCP',
    'd.io 443/UDP',
    'a.io,*.b.io 443/TCP a.io,*.b.io',
  ]);
});

test('a name without a port keeps all other ports and ping, but not QUIC', () => {
  assert.deepEqual(namesOf('a.io'), [
    'a.io 1-79/TCP,81-442/TCP,444-65535/TCP,1-442/UDP,444-65535/UDP,0/SCTP',
    'a.io ping',
    'a.io 443/TCP a.io',
    String.raw`a.io 80/TCP a\.io\.?`,
  ]);
});

test('the names of a label are the only hosts on TCP port 80, and on ports with HTTP rules', () => {
  assert.deepEqual(namesOf('a.io:80, *.b.io:80-81/tcp, c.io:8080 GET /a, d.io:443 GET /a'), [
    'a.io 80/UDP',
    '*.b.io 81/TCP',
    String.raw`c.io 8080/TCP c\.io\.?`,
    'd.io 443/TCP',
    String.raw`a.io,*.b.io 80/TCP a\.io\.?,[-\w]*\.b\.io\.?`,
  ]);
});

test('without the proxy, a name allows both protocols and checks nothing', () => {
  assert.deepEqual(namesOf('a.io:443', false), ['a.io 443/TCP,443/UDP']);
});

test("an image's names check no server names if that would fill the policy map", () => {
  const isChecked = (length: number): boolean => {
    const names = Array.from({ length }, (_, at) => `n${at}.io`);
    const items = egressOf(`weir:image-egress=${names.join()}`);
    assert.equal(items.flatMap(({ toFQDNs = [] }) => toFQDNs).at(-1)?.matchName, names.at(-1));
    return items.some(({ toPorts = [] }) => toPorts.some(({ serverNames }) => serverNames !== undefined));
  };
  assert.deepEqual([isChecked(35), isChecked(200)], [true, false]);
});

test('* has items of its own, because other names also count at private addresses', () => {
  assert.deepEqual(namesOf('a.io:443, *:443'), ['**.** 443/TCP **.**', 'a.io 443/TCP a.io']);
});

test('a rule on requests gets no host inside TLS, nor for an address', () => {
  assert.deepEqual(namesOf('a.io:443 GET'), ['a.io 443/TCP']);
  const [item] = egressOf('container:weir.egress=192.0.2.1:80 GET, a.io:443');
  assert.deepEqual(item?.toPorts?.[0]?.rules, { http: [{ method: 'GET' }] });
});
