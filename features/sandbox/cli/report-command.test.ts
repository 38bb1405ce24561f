import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { withCommands } from '../../../base/command/fake-agent.test-support.ts';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { request } from './flows.test-support.ts';
import { addReport } from './report-command.ts';
import type { Report } from './report.ts';

// Without Docker, a container counts as removed, and its report is made from its flows alone.
process.env['DOCKER_HOST'] = 'unix:///nonexistent/docker.sock';
const { fakeAgent } = withCommands(addReport);

for (const isComplete of [true, false])
  test(`weir report first has the proxy's log read, and says whether that has worked: ${isComplete}`, async () => {
    let flows = '';
    await using agent = await fakeAgent({
      'GET /v1/sandbox/starts': [],
      'GET /v1/flows/hosts': [],
      'POST /v1/flows/flush': (response: ServerResponse) => {
        flows = `${JSON.stringify(request(1, {}))}\n`;
        response.end(JSON.stringify({ isComplete }));
      },
      'POST /v1/flows': (response: ServerResponse) => void response.end(flows),
    });
    const { out, err } = await agent.weir('report box -o json');
    assert.equal(err, '');
    const report = JSON.parse(out) as Report;
    assert.deepEqual([report.denied.length, report.isComplete], [1, isComplete]);
  });

test("weir report does not take a removed container's short name for the start of another one's ID", async (t) => {
  const folder = temporaryFolder();
  writeFileSync(join(folder, 'docker'), '#!/bin/sh\necho db12cafe /other 2026-01-01T00:00:00Z\n', {
    mode: 0o755,
  });
  const path = process.env['PATH'];
  t.after(() => void (process.env['PATH'] = path));
  process.env['PATH'] = folder;
  await using agent = await fakeAgent({
    'GET /v1/sandbox/starts': [],
    'GET /v1/flows/hosts': [],
    'POST /v1/flows/flush': { isComplete: true },
    'POST /v1/flows': (response: ServerResponse) => void response.end(),
  });
  assert.match((await agent.weir('report db')).err, /neither the container db nor flows of it/);
  assert.equal((JSON.parse((await agent.weir('report db12 -o json')).out) as Report).container, 'other');
});
