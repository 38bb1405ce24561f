import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { splitFiles } from './split-files.ts';

async function split(chunks: string[], ...files: string[]): Promise<string[]> {
  const body = (async function* () {
    for (const chunk of chunks) yield Buffer.from(chunk);
  })();
  const texts: string[] = [];
  for (const source of splitFiles(body, files))
    texts.push(`${source.name} ${await text(source.chunks as AsyncIterable<Buffer>)}`);
  return texts;
}

test('each file gets its bytes, wherever the chunks of the body end', async () => {
  for (const chunks of [['abcde'], ['a', '', 'bcd', 'e', '']])
    assert.deepEqual(await split(chunks, '2:one', '0:empty', '3:a:b'), ['one ab', 'empty ', 'a:b cde']);
});

test('sizes that do not add up to the body, and a file without a size, are refused', async () => {
  await assert.rejects(split(['abc'], '2:a', '2:b'), /the body is shorter/);
  await assert.rejects(split(['abc'], '1:a', '1:b'), /the body is longer/);
  await assert.rejects(split(['abc'], 'a'), /must be BYTES:NAME/);
});
