/** Entries of `weir.egress-deny`, and rules on the body of a request, in the real proxy and in `decideRequest`. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { isLong } from '../../base/core/long.test-support.ts';
import { decideRequest, type DeniedName, type HttpRequest, type RequestFilter } from '../../policy/index.ts';
import { ENGINE, ProxyRig, requestText } from '../api/requests-rig.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { Random, SEED } from '../support/random.ts';

enterOwnNamespace();
const SLOT = 2;
const rig = await ProxyRig.start([SLOT]);
after(() => rig[Symbol.asyncDispose]());
const bodies: string[] = [];
await rig.serve(
  SLOT,
  createServer((request, response) => {
    void request.toArray().then(
      (chunks) => response.end(String(bodies.push(Buffer.concat(chunks).toString()))),
      () => {},
    );
  }),
);

const skip = ENGINE === 'envoy' && 'Envoy refuses such rules';
const JSON_TYPE = 'Content-Type: application/json';

function denying(...sites: Omit<DeniedName, 'text'>[]): RequestFilter {
  const denied = sites.map((site, at) => ({ rule: at + 1, match: { ...site, text: `entry ${at + 1}` } }));
  return { kind: 'http', layers: [[{ rule: 9, match: {} }]], denied };
}

function apply(filter: RequestFilter, isAudited = false): Promise<void> {
  return rig.engine.apply([{ number: SLOT, kind: 'http', egress: { filter, isAudited } }]);
}

/** Resolves to the deciding rule, after it has compared the proxy with `decideRequest`. */
async function ruleFor(filter: RequestFilter, line: string, ...lines: string[]): Promise<number> {
  const [method = '', path = ''] = line.split(' ');
  const headers = lines.map((each) => each.split(': ') as [string, string]);
  const host = headers.find(([name]) => name === 'Host')?.[1] ?? 'api';
  const request: HttpRequest = { kind: 'http', method, path, host, headers };
  const { isAllowed, rule } = decideRequest(filter, request);
  const talk = rig.connect(SLOT);
  const status = await talk.status(line, ...lines);
  const record = await rig.record(({ client }) => client.port === talk.socket.localPort);
  talk.socket.destroy();
  assert.deepEqual(
    [status, record.rule],
    [isAllowed ? 200 : 403, rule],
    JSON.stringify([request, filter.denied]),
  );
  return rule;
}

describe('weir.egress-deny', { skip }, () => {
  const MERGE = denying({ name: 'ads.test' }, { name: 'api', method: 'PUT', path: '/pulls/.*/merge' });

  test('denies every spelling of a request', async () => {
    await apply(MERGE);
    const paths = `/pulls/1/merge /pulls/1/merge?a=b /pulls/1/merge/ /pulls/1/merge;x /pulls;x/1/merge //pulls/1//merge
      /PULLS/1/Merge /pulls/1/%6derge /pulls/1%2Fmerge /pulls/1\\merge /a/../pulls/1/merge /pulls/1/./merge
      /pulls/1/merge.json /pulls/1/merge%20 /pulls/1/%256derge /pulls/1/merge%3bx /pulls/1/merge%00 /a/..;/pulls/1/merge`;
    for (const path of paths.split(/\s+/)) assert.equal(await ruleFor(MERGE, `PUT ${path}`), 2, path);
    for (const [line, ...headers] of [
      ['PUT /pulls/1/merge', 'Host: API.:80'],
      ['POST /pulls/1/merge', JSON_TYPE, 'X-HTTP-Method-Override: PUT'],
      ['GET /pulls/1/merge', 'X_Method_Override: PUT'],
      ['POST /pulls/1/merge?a=1&_method=PUT', JSON_TYPE],
      ['POST /pulls/1/merge?%5fmethod=PUT', JSON_TYPE],
      ['POST /pulls/1/merge', 'Content-Type: application/x-www-form-urlencoded'],
      ['POST /pulls/1/merge'],
      ['PUT /other', 'X-Original-URL: /pulls/1/merge'],
    ])
      assert.equal(await ruleFor(MERGE, line!, ...headers), 2, `${line} ${headers.join()}`);
    assert.equal(await ruleFor(MERGE, 'GET /', 'Host: Ads.Test.:80'), 1);
    assert.equal(await rig.connect(SLOT).status('PUT http://api/pulls/1/merge'), 403);
  });

  test('lets other requests pass, under the rule that allows them', async () => {
    await apply(MERGE);
    for (const [line, ...headers] of [
      ['GET /pulls/1/merge'],
      ['POST /pulls/1/merge', JSON_TYPE],
      ['PUT /pulls/1/merged'],
      ['PUT /projects/a%2Fb/files/c%20d?path=/pulls/1/merge'],
      ['GET /a/../%41?filter%5Bname%5D=b'],
      ['PUT /pulls/1/merge', 'Host: other'],
      ['GET /', 'Host: cdn.ads.test'],
    ])
      assert.equal(await ruleFor(MERGE, line!, ...headers), 9, line);
  });

  test('names the entry in its answer, and only reports in audit mode', async () => {
    await apply(MERGE);
    const { body } = await rig.connect(SLOT).send(requestText('PUT /pulls/1/merge')).response();
    assert.match(
      body,
      /PUT api:\d+\/pulls\/1\/merge matches this entry of --deny or weir.egress-deny: entry 2\r/,
    );
    await apply(MERGE, true);
    assert.equal(await rig.connect(SLOT).status('PUT /pulls/1/merge'), 200);
    assert.equal((await rig.record(({ verdict }) => verdict === 'audited')).rule, 2);
  });

  test('denies a request on which its pattern needs too much work', async () => {
    await apply(denying({ name: 'api', path: '/(a+)+[bc]x?/.*' }));
    assert.equal(await rig.connect(SLOT).status(`GET /${'a'.repeat(1000)}bq`), 403);
  });

  test('takes as many entries as a label can have', async () => {
    const requests = Array.from({ length: 16 }, (_, at) => ({
      name: 'api',
      method: 'PUT',
      path: `/repos/[^/]+/[^/]+/pulls/\\d+/merge-${at}`,
    }));
    const names = Array.from({ length: 112 }, (_, at) => ({ name: `**.tracker-${at}.example.com` }));
    const filter = denying(...names, ...requests);
    filter.layers = [[{ rule: 200, match: {} }]];
    await apply(filter);
    assert.equal(await ruleFor(filter, 'PUT /repos/a/b/pulls/1/merge-15'), 128);
    assert.equal(await ruleFor(filter, 'PUT /repos/a/b/pulls/1/merge-16'), 200);
  });

  test('gives random requests the verdict of decideRequest', async () => {
    const random = new Random(SEED);
    const join = (most: number, pieces: string): string =>
      Array.from({ length: random.below(most + 1) }, () => random.pick(pieces.split(' '))).join('');
    for (let round = 0; round < (isLong ? 40 : 2); round++) {
      const site = (): Omit<DeniedName, 'text'> => ({
        name: random.pick(['api', '*.org']),
        ...(random.once(2) && { method: random.pick(['GET', 'PUT|DELETE']) }),
        path: `/${join(4, String.raw`a b / / .* [^/]+ (a|/b) a? \. @ %2F [ab@]+ (/.*)?`)}`,
      });
      const filter = denying(site(), site());
      await apply(filter);
      for (let count = 0; count < 25; count++) {
        const line = `${random.pick(['GET', 'PUT', 'POST'])} /${join(5, 'a a b / / A . ? ; %2F %40 @ %3B %61 \\ _method=')}`;
        const headers = [
          `Host: ${random.pick(['api', 'api', 'X.org:80'])}`,
          ...(random.once(2) ? [JSON_TYPE] : []),
        ];
        await ruleFor(filter, line, ...headers);
      }
    }
  });
});

describe('rules on the body', { skip }, () => {
  const QUERY: RequestFilter = {
    kind: 'http',
    layers: [
      [
        {
          rule: 1,
          match: {
            method: 'POST',
            path: '/graphql',
            anyQuery: true,
            body: { kind: 'graphql', operations: ['query'] },
          },
        },
      ],
    ],
  };

  async function post(body: string | Buffer, headers = [JSON_TYPE], line = 'POST /graphql'): Promise<number> {
    const length = `Content-Length: ${Buffer.byteLength(body)}`;
    const talk = rig
      .connect(SLOT)
      .send(requestText(line, ...headers, length))
      .send(body);
    const { status } = await talk.response();
    talk.socket.destroy();
    return status;
  }

  test('a GraphQL query passes unchanged', async () => {
    await apply(QUERY);
    const queries = [
      '{"query":"{viewer{login}}"}',
      String.raw`{"query":"query A($a:String!){\n\tsearch(q:\"a \u003e b\"){viewerSubscription mutationType}}","variables":{"a":"mutation é \"}","b":[1,{"query":"mutation{a}"},null]}}` +
        '\n',
      '{ "operationName": null, "variables": {}, "query": "{a}" }',
      JSON.stringify({
        query: `{${'a b\n'.repeat(5000)}}`,
        variables: { list: Array.from({ length: 3000 }, () => 'x\n') },
      }),
    ];
    bodies.length = 0;
    for (const query of queries)
      assert.equal(await post(query, [`${JSON_TYPE}; charset=utf-8`]), 200, query.slice(0, 80));
    assert.deepEqual(bodies, queries);
  });

  test('a body that cannot be shown to be a query is denied', async () => {
    await apply(QUERY);
    bodies.length = 0;
    for (const body of [
      '{"query":"mutation{a}"}',
      '{"query":"subscription{a}"}',
      '{"query":"query A{a} mutation B{b}","operationName":"B"}',
      String.raw`{"query":"\nmutation{a}"}`,
      String.raw`{"query":"\u006dutation{a}"}`,
      String.raw`{"query":"muta\u0074ion{a}"}`,
      String.raw`{"query":"{a}","\u0071uery":"mutation{a}"}`,
      String.raw`{"variables":{"a":"\\"},"query":"mutation{a}","operationName":"\"},"}`,
      '{"query":"{a}","query":"mutation{a}"}',
      '{"query":"{a}","Query":"mutation{a}"}',
      '[{"query":"{a}"},{"query":"mutation{a}"}]',
      '{"query":"{a}"}{"query":"mutation{a}"}',
      '{"query":"{a}"}\0{"query":"mutation{a}"}',
      '{"query":"{a}","extensions":{"persistedQuery":{"sha256Hash":"1"}}}',
      '{"id":"1"}',
      '',
      `{"query":"{a}"}${' '.repeat(80_000)}{"query":"mutation{a}"}`,
    ])
      assert.equal(await post(body), 403, body.slice(0, 80));
    const query = '{"query":"{a}"}';
    assert.equal(await post(gzipSync(query), [JSON_TYPE, 'Content-Encoding: gzip']), 403);
    const form = ['Content-Type: application/x-www-form-urlencoded'];
    assert.equal(await post('{"query":"{a} #&query=mutation{a}"}', form), 403);
    assert.equal(await post(query, [JSON_TYPE, ...form]), 403);
    assert.equal(await post(query, [`${JSON_TYPE}; charset=utf-16`]), 403);
    assert.equal(await post(query, [JSON_TYPE], 'POST /graphql?query=mutation{a}'), 403);
    // Newer versions of HAProxy remove a header with an invalid name, so the rules decide.
    assert.match(String(await post('{"query":"mutation{a}"}', [JSON_TYPE, '(query): 1'])), /^40[03]$/);
    assert.deepEqual(bodies, []);
  });

  test('a query is judged when all its chunks have arrived', async () => {
    await apply(QUERY);
    const chunked = async (...chunks: string[]): Promise<number> => {
      const talk = rig
        .connect(SLOT)
        .send(requestText('POST /graphql', JSON_TYPE, 'Transfer-Encoding: chunked'));
      for (const chunk of [...chunks, '']) {
        await sleep(20);
        talk.send(`${chunk.length.toString(16)}\r\n${chunk}\r\n`);
      }
      return (await talk.response()).status;
    };
    assert.equal(await chunked('{"query":', '"{a}"}'), 200);
    assert.equal(await chunked('{"query":"{a}"}', '{"query":"mutation{a}"}'), 403);
  });

  test('a rule for reading denies a body and a WebSocket', async () => {
    const filter: RequestFilter = {
      kind: 'http',
      layers: [[{ rule: 1, match: { method: 'GET', body: 'none' } }]],
    };
    await apply(filter);
    assert.equal(await rig.connect(SLOT).status('GET /', 'Content-Length: 0'), 200);
    assert.equal(await post('data', [], 'GET /'), 403);
    assert.equal(
      await rig
        .connect(SLOT)
        .status(
          'GET /',
          'Connection: upgrade',
          'Upgrade: websocket',
          `Sec-WebSocket-Key: ${'a'.repeat(22)}==`,
        ),
      403,
    );
  });
});
