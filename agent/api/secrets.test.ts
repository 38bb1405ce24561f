import assert from 'node:assert/strict';
import { test } from 'node:test';
import request from 'supertest';
import { sampleApi } from './sample.test-support.ts';

test('errors about a request to set a secret quote no part of it', async () => {
  const app = sampleApi().app;
  const bodies = ['', 'PLANTED', '{"value": PLANTED}', '"PLANTED"', '["PLANTED"]', '{"PLANTED": ""}'];
  for (const body of [...bodies, '{"value": ["PLANTED"]}', '{"names": "PLANTED"}', '{"key": null}']) {
    const { text } = await request(app).put('/v1/secrets/a').send(body).expect(400);
    assert.doesNotMatch(text, /PLANTED/);
  }
  const { text } = await request(app).put('/v1/secrets/a?PLANTED').send({ value: 'v' }).expect(400);
  assert.doesNotMatch(text, /PLANTED/);
});
