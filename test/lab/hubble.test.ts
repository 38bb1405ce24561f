import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import { connect } from '../../observe/hubble.test-support.ts';
import { importLabImage, start } from './containers.ts';
import { LabHost } from './host.ts';
import { create } from './network-tests.ts';

test("Hubble's API shows a denial as it happens, and afterwards", { timeout: 120_000 }, async (t) => {
  await using host = await LabHost.start({ name: 'hubble' });
  await importLabImage(host);
  await host.agent();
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
