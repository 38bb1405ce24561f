/** The resolver's log, from its writer to the agent's reader, in real files. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { workFolder } from '../../../base/process/index.ts';
import { LogWriter } from '../resolver/log-writer.ts';
import { type LoggedAnswer, logFile, type LogRecord } from '../resolver/protocol.ts';
import { LogReader } from './log-reader.ts';

const flow = (name: string): LogRecord => ({
  ...{ type: 'forwarded', time: 0, client: '10.0.0.1', port: 1, name },
  ...{ server: '192.0.2.53', protocol: 17, isOfDocker: false },
});
const answer = (name: string, written: LoggedAnswer['written']): LogRecord => ({
  ...{ type: 'learned', container: 'bot', number: 1, identity: 300, client: '10.0.0.1' },
  ...{ name, addresses: ['198.51.100.1'], ttl: 60, written },
});
/** A record that fills a file. */
const LARGE = flow('large'.padEnd(1 << 20));

function write(writer: LogWriter, ...records: LogRecord[]): void {
  for (const record of records) {
    writer.add(record);
    writer.flush();
  }
}

function read(reader: LogReader): string[] {
  const all: LogRecord[] = [];
  reader.read((records) => all.push(...records));
  return all.map((each) =>
    each.type === 'lost' ? `lost ${each.count}` : 'name' in each ? each.name.trim() : each.type,
  );
}

function open(context: TestContext) {
  const folder = temporaryFolder();
  const work = workFolder(folder);
  mkdirSync(work);
  const onWritten = context.mock.fn();
  const newWriter = (): LogWriter => new LogWriter(work, onWritten);
  const newReader = (): LogReader => {
    const reader = new LogReader(folder);
    context.after(() => reader.close());
    return reader;
  };
  return { folder, work, onWritten, newWriter, newReader, writer: newWriter(), reader: newReader() };
}

test('records are written together in a microtask, and are read once', async (context) => {
  const { writer, reader, onWritten } = open(context);
  for (const name of ['a', 'bücher']) writer.add(flow(name));
  assert.deepEqual(read(reader), []);
  await Promise.resolve();
  assert.deepEqual([read(reader), read(reader), onWritten.mock.callCount()], [['a', 'bücher'], [], 1]);
  write(writer, flow('c'));
  assert.deepEqual(read(reader), ['c']);
});

test('the log continues in a new file after a megabyte, and finished files are deleted', (context) => {
  const { writer, reader, work } = open(context);
  write(writer, flow('a'));
  assert.deepEqual(read(reader), ['a']);
  write(writer, LARGE, flow('b'), LARGE, flow('c'));
  assert.equal(readdirSync(work).length, 3);
  assert.deepEqual([read(reader), readdirSync(work)], [['large', 'b', 'large', 'c'], [logFile(3)]]);
});

test('a restart of the agent, the resolver or both loses and repeats nothing', (context) => {
  const { newReader, newWriter, ...running } = open(context);
  // More than nine files, so that their order is not that of their names.
  for (let round = 0; round < 24; round++) {
    write(running.writer, flow(`before ${round}`));
    if (round % 3 !== 0) running.writer = newWriter();
    if (round % 3 !== 1) running.reader = newReader();
    write(running.writer, flow(`after ${round}`));
    assert.deepEqual(read(running.reader), [`before ${round}`, `after ${round}`]);
  }
});

test('half a line is read when it is complete, and skipped if its file has ended', (context) => {
  const { writer, reader, newWriter, work } = open(context);
  const [path, line] = [join(work, logFile(1)), `${JSON.stringify(flow('b'))}\n`];
  write(writer, flow('a'));
  appendFileSync(path, line.slice(0, 20));
  assert.deepEqual(read(reader), ['a']);
  appendFileSync(path, `${line.slice(20)}no JSON\n${line.slice(0, 20)}`);
  write(newWriter(), flow('c'));
  assert.deepEqual(read(reader), ['b', 'c']);
});

test('a batch whose handler fails is read again', (context) => {
  const { writer, reader } = open(context);
  write(writer, flow('a'));
  assert.throws(() => reader.read(() => assert.fail('the handler fails')), /the handler fails/);
  assert.deepEqual(read(reader), ['a']);
});

for (const [files, kept] of [
  [15, ['flow', 'known', 'new']],
  [16, ['known', 'new']],
  [32, ['new']],
] as const)
  test(`with ${files} unread files, the log keeps only these records: ${kept.join(', ')}`, (context) => {
    const { writer, reader, work } = open(context);
    for (let number = 1; number <= files; number++) writeFileSync(join(work, logFile(number)), '');
    write(writer, flow('first'), flow('flow'), answer('known', []), answer('new', [['198.51.100.1', 5]]));
    assert.deepEqual(read(reader), ['first', ...kept]);
    for (const name of ['later', 'last']) {
      writer.noteRead();
      write(writer, flow(name));
    }
    assert.deepEqual(read(reader), [...(files < 16 ? [] : ['lost 1']), 'later', 'last']);
  });

test('records that cannot be written cause no error, and are counted as lost', (context) => {
  const { writer, reader, work } = open(context);
  rmSync(work, { recursive: true });
  write(writer, flow('a'), flow('b'));
  assert.deepEqual(read(reader), []);
  mkdirSync(work);
  writer.noteRead();
  write(writer, flow('c'));
  assert.deepEqual(read(reader), ['lost 2', 'c']);
});

test('a link in place of a file is not followed, and does not end the log', (context) => {
  const { folder, reader, work, writer } = open(context);
  writeFileSync(join(folder, 'other'), `${JSON.stringify(flow('other'))}\n`);
  symlinkSync(join(folder, 'other'), join(work, logFile(1)));
  write(writer, flow('a'));
  assert.deepEqual([read(reader), readdirSync(work)], [['a'], [logFile(2)]]);
});
