import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BugError } from './errors.ts';
import { ExtensionPoint } from './extension-point.ts';

test('an extension point is empty until it is filled', () => {
  const point = new ExtensionPoint<string>('proxy');
  assert.equal(point.value, undefined);
  point.set('first');
  assert.equal(point.value, 'first');
});

test('filling an extension point twice is a bug, and the first value stays', () => {
  const point = new ExtensionPoint<string>('proxy');
  point.set('');
  assert.throws(() => point.set('second'), BugError);
  assert.throws(() => point.set(''), { message: 'the extension point proxy is already filled' });
  assert.equal(point.value, '');
});
