import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startHost } from './host.test-support.ts';
import { applyChange, commandText, type ListChange } from './list-change.ts';

test("a change is shown as its command, with an import's file, and with a long list of entries cut short", () => {
  const textOf = (change: Pick<ListChange, 'how'> & Partial<ListChange>): string =>
    commandText({ list: 'l', query: {}, ...change });
  assert.equal(textOf({ how: 'import', query: { name: 'bad.txt' } }), 'weir block import bad.txt --list l');
  assert.equal(textOf({ how: 'delete' }), 'weir block delete --all --list l');
  assert.match(textOf({ how: 'add', entries: ['a'.repeat(300)] }), /^weir block add a{200}… --list l$/);
});

test('an import reads its body as one file or as several, and only a change that succeeds is audited', async (context) => {
  const { host, lists } = await startHost(context);
  const events: string[] = [];
  const importing = (body: string, query: ListChange['query']): Promise<unknown> => {
    const chunks = (async function* () {
      try {
        yield Buffer.from(body);
      } finally {
        events.push('closed');
      }
    })();
    return applyChange(
      lists,
      { how: 'import', list: 'l', query },
      chunks,
      ({ event }) => void events.push(event),
    );
  };
  await importing('20.0.0.1', {});
  await importing('20.0.0.220.0.0.3', { files: ['8:a', '8:b'] });
  await assert.rejects(importing('wrong\n20.0.0.4', { files: ['6:a', '8:b'] }), /a, line 1/);
  assert.deepEqual(host.inForce, ['20.0.0.2', '20.0.0.3']);
  assert.deepEqual(events, ['closed', 'block.import', 'closed', 'block.import', 'closed']);
});
