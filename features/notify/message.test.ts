import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Format, formatMessage, type Notification } from './message.ts';

const PAGE = 'https://example.com/weir/';
const ENTRY: Notification = { kind: 'new', id: 'a1', text: 'web -> a.example', time: '2026-05-04T03:02:01Z' };
const STATUS: Notification = { ...ENTRY, kind: 'status', id: 'maps' };

function link(...notifications: Notification[]): string | undefined {
  return formatMessage('ntfy', 'h1', { notifications, omitted: 0 }, PAGE).headers['click'];
}

function body(format: Format, pageUrl?: string): Record<string, string> {
  const message = formatMessage(format, 'h1', { notifications: [ENTRY], omitted: 0 }, pageUrl);
  return JSON.parse(message.body) as Record<string, string>;
}

test('a notification links to its entry, a digest to the review, and a status to the page', () => {
  assert.deepEqual(
    [link(ENTRY), link(STATUS, ENTRY), link(STATUS), link({ ...ENTRY, id: 'a1&x' })],
    [`${PAGE}#view=review&entry=a1`, `${PAGE}#view=review`, PAGE, `${PAGE}#view=review`],
  );
});

test('each format has the link outside its code block, and none without page-url', () => {
  assert.equal(body('json', PAGE)['url'], `${PAGE}#view=review&entry=a1`);
  assert.ok(body('slack', PAGE)['text']!.endsWith(`\`\n<${PAGE}#view=review&amp;entry=a1>`));
  assert.ok(body('discord', PAGE)['content']!.endsWith(`\`\n<${PAGE}#view=review&entry=a1>`));
  assert.deepEqual([body('json')['url'], body('discord')['content']!.at(-1)], [undefined, '`']);
});
