import assert from 'node:assert/strict';
import test from 'node:test';
import { requestOf } from './request.ts';

test('completes the parts of a request', () => {
  assert.equal(requestOf(), undefined);
  assert.deepEqual(requestOf({ headers: ['X-Token:  1 ', 'Host: web'] }), {
    ...{ kind: 'http', method: 'GET', path: '/', host: 'web' },
    headers: [
      ['X-Token', '1'],
      ['Host', 'web'],
    ],
  });
  assert.deepEqual(requestOf({ serverName: '' }), { kind: 'tls', serverName: '' });
  assert.equal(requestOf({ serverName: 'a', path: '/' })?.kind, 'http');
  for (const kafkaApiKey of ['Fetch', '1']) {
    const request = { kind: 'kafka', apiKey: 1, apiVersion: 0, clientID: '', topics: ['a'] };
    assert.deepEqual(requestOf({ kafkaApiKey, kafkaTopics: ['a'] }), request);
  }
});

test('refuses parts that make no request', () => {
  const cases = [
    [{ kafkaApiKey: 'fetch', serverName: 'a' }, /several protocols/],
    [{ path: 'public' }, /must begin with \//],
    [{ headers: ['X Token=1'] }, /no valid name/],
    [{ kafkaTopics: ['a'] }, /needs an API key/],
    [{ kafkaApiKey: 'consume' }, /unknown Kafka API key "consume"/],
  ] satisfies [Parameters<typeof requestOf>[0], RegExp][];
  for (const [asked, message] of cases)
    assert.throws(() => requestOf(asked), { code: 'TRACE_INVALID', message });
});
