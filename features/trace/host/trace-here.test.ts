import assert from 'node:assert/strict';
import test from 'node:test';
import { parseTracedRequest } from './trace-here.ts';

test('completes the parts of a request', () => {
  assert.equal(parseTracedRequest(), undefined);
  assert.deepEqual(parseTracedRequest({ headers: ['X-Token:  1 ', 'Host: web'] }), {
    ...{ kind: 'http', method: 'GET', path: '/', host: 'web' },
    headers: [
      ['X-Token', '1'],
      ['Host', 'web'],
    ],
  });
  assert.deepEqual(parseTracedRequest({ serverName: '' }), { kind: 'tls', serverName: '' });
  assert.equal(parseTracedRequest({ serverName: 'a', path: '/' })?.kind, 'http');
  for (const kafkaApiKey of ['Fetch', '1']) {
    const request = { kind: 'kafka', apiKey: 1, apiVersion: 0, clientID: '', topics: ['a'] };
    assert.deepEqual(parseTracedRequest({ kafkaApiKey, kafkaTopics: ['a'] }), request);
  }
});

test('refuses parts that make no request', () => {
  const cases = [
    [{ kafkaApiKey: 'fetch', serverName: 'a' }, /several protocols/],
    [{ path: 'public' }, /must begin with \//],
    [{ headers: ['X Token=1'] }, /no valid name/],
    [{ kafkaTopics: ['a'] }, /needs an API key/],
    [{ kafkaApiKey: 'consume' }, /unknown Kafka API key "consume"/],
  ] satisfies [Parameters<typeof parseTracedRequest>[0], RegExp][];
  for (const [asked, message] of cases)
    assert.throws(() => parseTracedRequest(asked), { code: 'TRACE_INVALID', message });
});
