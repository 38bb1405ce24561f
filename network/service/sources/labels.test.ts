import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeError } from '../../../base/core/index.ts';
import { parseLabels } from './labels.ts';

test('parses ports with target port, protocol and published ports', () => {
  const labels = {
    'weir.service': 'web:80:8080, dns:53/udp,web:443',
    'weir.publish': '80:80,5353:53/udp,81:80',
  };
  assert.deepEqual(parseLabels(labels), [
    { name: 'web', port: 80, targetPort: 8080, protocol: 'tcp', publish: [80, 81] },
    { name: 'dns', port: 53, targetPort: 53, protocol: 'udp', publish: [5353] },
    { name: 'web', port: 443, targetPort: 443, protocol: 'tcp', publish: [] },
  ]);
  assert.deepEqual(parseLabels({ other: 'web' }), []);
});

for (const [service, publish, message] of [
  ['web', undefined, 'label weir.service=web: "web" is not a service (write NAME:PORT, as in web:80)'],
  ['', undefined, 'label weir.service=: "" is not a service (write NAME:PORT, as in web:80)'],
  ['web:80:80:80', undefined, /is not a service/],
  ['Web:80', undefined, 'label weir.service=Web:80: "Web" is not a service name (write web)'],
  ['web.x:80', undefined, /"web\.x" is not a service name \(use up to 63 lower-case letters/],
  ['web:http', undefined, 'label weir.service=web:http: "http" is not a port (use a number from 1 to 65535)'],
  ['web:65536', undefined, /"65536" is not a port/],
  ['web:80/icmp', undefined, /"icmp" is not a protocol \(use tcp, udp, sctp\)/],
  [
    'web:80,web:80:81',
    undefined,
    'label weir.service: web:80/tcp is declared twice (declare each port once)',
  ],
  ['web:80', '8080-80', /"8080-80" is not a published port \(write HOSTPORT:PORT, as in 8080:80\)/],
  ['web:22', '481342', /"481342" is not a published port \(.*in YAML files with quotes, as in "8022:22"\)/],
  ['a:80,b:81', '8080:80,8080:81', /port 8080\/tcp of the host leads to a:80\/tcp already \(use another/],
  ['a:80:81/sctp', undefined, /SCTP needs the same port everywhere, not 80 and 81 \(use 80 for both\)/],
  ['a:80/sctp', '8080:80/sctp', /SCTP needs the same port everywhere, not 80 and 8080/],
  ['web:80', '8080:81', /label weir.service declares no port 81\/tcp \(declared: web:80\/tcp\)/],
  [undefined, '8080:80', /label weir.service declares no port 80\/tcp \(add weir.service=web:80\)/],
  ['a:80,b:80', '8080:80', /services a and b both have port 80\/tcp \(give them different ports\)/],
] as const) {
  test(`refuses the labels ${service} and ${publish} with one line`, () => {
    const labels = {
      ...(service !== undefined && { 'weir.service': service }),
      ...(publish !== undefined && { 'weir.publish': publish }),
    };
    assert.throws(
      () => parseLabels(labels),
      (error) => {
        const text = describeError(error);
        if (typeof message === 'string') assert.equal(text, message);
        else assert.match(text, message);
        return true;
      },
    );
  });
}
