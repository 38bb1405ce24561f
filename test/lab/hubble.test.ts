import assert from 'node:assert/strict';
import { once } from 'node:events';
import { status } from '@grpc/grpc-js';
import { connect } from '../../observe/hubble.test-support.ts';
import { start } from './containers.ts';
import { create } from './network-tests.ts';
import { scene } from './scene.ts';

const { test } = scene('l7');

test("Hubble's API shows a denial as it happens, and afterwards", async (host, t) => {
  await create(host, 'app');
  const db = await start(host, 'db', { network: 'app', labels: ['weir.ingress=web:80'] });
  await start(host, 'web', { network: 'app' });
  const { call, flows } = connect(t, `unix:///proc/${host.machine.pid}/root/run/weir/hubble.sock`);
  const denied = { verdict: ['DROPPED'], destination_pod: ['default/db'], destination_port: ['81'] };

  const stream = flows({ follow: true, number: 1, whitelist: [denied] }).on('error', () => {});
  const arrived = once(stream, 'data');
  await host.attemptDocker('exec', 'web', 'curl', '-m', '0.3', `${db}:81`);
  const [{ flow }] = await arrived;
  stream.cancel();
  assert.deepEqual([flow.source.pod_name, flow.IP.destination, flow.drop_reason_desc], ['web', db, 133]);

  assert.equal((await flows({ number: 1, whitelist: [denied] }).toArray()).length, 1);
  assert.deepEqual(await flows({ whitelist: [denied], blacklist: [{ protocol: ['tcp'] }] }).toArray(), []);
  const redirected = 5; // a verdict that no flow has
  assert.deepEqual(await flows({ whitelist: [{ verdict: [redirected] }] }).toArray(), []);
  await assert.rejects(flows({ whitelist: [{ source_ip: ['web'] }] }).toArray(), {
    code: status.INVALID_ARGUMENT,
  });
  assert.deepEqual((await call('ServerStatus'))['num_connected_nodes'], { value: 1 });
});
