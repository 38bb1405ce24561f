/** Labels that cannot mean what they say keep their effect, and status, flows and traces give the right spelling. */
import assert from 'node:assert/strict';
import { eventually } from '../../base/core/wait.test-support.ts';
import { remove } from './containers.ts';
import { curl, httpsLab, startClient } from './https-lab.ts';

const CASES = [
  ['api.example:443 GET /repos/acme/*', 'api.example', 'write api.example:443 GET /repos/acme/.*', true],
  ['api.example:443 GET /repos/{owner}/x', 'api.example', 'write api.example:443 GET /repos/[^/]+/x', true],
  ['world:443 GET', 'api.example', 'write world:443 for all requests', true],
  ['api.example:443 GET /repos/', 'api.example', 'write api.example:443 GET /repos/.*', false],
  ['*.wild.example:443', 'wild.example', 'add wild.example:443', false],
] as const;

const https = httpsLab('rule-mistakes');

for (const [item, name, hint, isCertain] of CASES)
  https.test(`the denial by ${item} says: ${hint}`, async (host) => {
    await startClient(host, 'box', `weir.egress=${item}`);
    assert.doesNotMatch(await curl(host, 'box', `https://${name}/repos/acme/x`), /^200/);
    await eventually(async () => {
      const flows = await host.weir('observe', '--last', '20');
      assert.ok(flows.includes(`hint: "${item}"`) && flows.includes(hint), flows);
    });
    const flags = ['-d', name, '--dport', '443', '--method', 'GET', '--path', '/repos/acme/x'];
    const trace = await host.weir('policy', 'trace', '-s', 'container-name:box', ...flags);
    assert.ok(trace.includes(hint), trace);
    await https.restart();
    const status = await host.weir('status');
    assert.deepEqual(
      [status.includes('mistake in box'), status.includes(hint)],
      [isCertain, isCertain],
      status,
    );
    await remove(host, 'box');
    assert.doesNotMatch(await host.weir('status'), /mistake/);
  });
