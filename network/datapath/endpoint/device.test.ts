import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { EndpointDevices, type EndpointDevicesOptions } from './device.ts';

/** Repairs devices that have been deleted. Returns the requests to the kernel. */
function requestsToRepair(indexes: number[]): string[] {
  const requests: string[] = [];
  const list = (what: string, ifindex?: number): [] => (requests.push(`${what} of ${ifindex ?? 'all'}`), []);
  const devices = new EndpointDevices(
    sketchOf<EndpointDevicesOptions>({
      netlink: {
        link: (ifindex) => void requests.push(`link ${ifindex}`),
        links: () => list('links'),
        routes: (_table, ifindex) => list('routes', ifindex),
        neighbours: (ifindex) => list('neighbours', ifindex),
      },
      problems: { attempt: () => {} },
    }),
  );
  devices.repair(indexes.map((ifindex) => ({ ifindex, addresses: [], gateways: [], mac: '', mtu: 1500 })));
  return requests;
}

test('the repair of one device asks the kernel about that device alone', () => {
  assert.deepEqual(requestsToRepair([7]), ['link 7', 'routes of 7', 'neighbours of 7']);
});

test('the repair of many devices lists links, routes and neighbours once', () => {
  const many = Array.from({ length: 100 }, (_, at) => at + 1);
  assert.deepEqual(requestsToRepair(many), ['links of all', 'routes of all', 'neighbours of all']);
});

test('the pins of a device are opened only if it does not run both programs of this process', () => {
  const check = (linked: string[]): [boolean, number] => {
    let opened = 0;
    const devices = new EndpointDevices(
      sketchOf<EndpointDevicesOptions>({
        object: { isLinked: (program) => linked.includes(program), hasProgram: () => (opened++, false) },
        netlink: { link: () => ({ index: 7 }) },
      }),
    );
    return [devices.lacksPrograms({ name: 'weir1', ifindex: 7 }), opened];
  };
  assert.deepEqual(check(['from_container', 'to_container']), [false, 0]);
  assert.deepEqual(check(['from_container']), [true, 1]);
});
