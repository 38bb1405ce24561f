import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Ajv } from 'ajv';
import { installedPath, yaml } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { parseConfigFile } from './config.ts';
import { SETTINGS_SCHEMA } from './schema.ts';
import { settingFlag, SETTINGS } from './settings.ts';

type Property = { enum?: unknown[]; minimum?: number; maximum?: number; default?: string };

const isValid = new Ajv({ strictTypes: false }).compile(SETTINGS_SCHEMA);
const PROPERTIES = SETTINGS_SCHEMA['properties'] as Record<string, Property>;
const BY_FLAG = new Map(Object.entries(SETTINGS).map(([name, setting]) => [settingFlag(name), setting]));

/** Returns the agent's message for a file, without its checks of several settings together; undefined if it has none. */
function refusal(document: unknown): string | undefined {
  try {
    const values = parseConfigFile(JSON.stringify(document), 'f', new Set(BY_FLAG.keys()));
    for (const [flag, { text }] of values) BY_FLAG.get(flag)?.read(text);
    return undefined;
  } catch (error) {
    return String(error);
  }
}

function assertAgreement(flag: string, value: unknown): void {
  const document = { [flag]: value };
  const [message, text] = [refusal(document), JSON.stringify(document)];
  const { enum: choices, minimum } = PROPERTIES[flag] ?? {};
  const isChecked = choices !== undefined || minimum !== undefined;
  // The schema wants no list for a single value, and compares no number in quotes with the range.
  if (isChecked && (Array.isArray(value) || (typeof value === 'string' && /^\d+$/.test(value) && message)))
    return;
  if (message === undefined) assert.ok(isValid(document), `only the schema refuses ${text}`);
  else if (isChecked || /unknown key|must be a value/.test(message))
    assert.ok(!isValid(document), `only the agent refuses ${text}`);
}

test('the schema accepts the packaged weir.yaml, also with all its examples turned on', () => {
  const text = readFileSync(installedPath('packaging/weir.yaml'), 'utf8');
  const examples = yaml().parse(text.replaceAll(/^# (?=[a-z-]+: )/gm, '')) as object;
  assert.ok(Object.keys(examples).length > 5);
  assert.ok(isValid(yaml().parse(text)));
  assert.ok(isValid(examples), JSON.stringify(isValid.errors));
});

test('the schema has the choices and the range of a setting', () => {
  assert.deepEqual(PROPERTIES['log-format']?.enum, ['text', 'json']);
  assert.ok(isValid({ 'history-size': 10_000 }));
  for (const wrong of [{ 'history-size': 10_001 }, { 'log-level': 'loud' }, { loglevel: 'info' }, []])
    assert.ok(!isValid(wrong), JSON.stringify(wrong));
});

test('the schema and the agent agree on the default, the choices and the bounds of each setting', () => {
  for (const [flag, property] of Object.entries(PROPERTIES)) {
    const { enum: choices = [], minimum, maximum = 0, default: fallback = '' } = property;
    const bounds = minimum === undefined ? [] : [minimum - 1, minimum, maximum, maximum + 1];
    for (const value of [fallback, '', ...choices, ...bounds]) assertAgreement(flag, value);
  }
});

test('the schema and the agent agree on random values', async () => {
  const word = fc.constantFrom('on', 'off', 'auto', '8', '/a', '10.0.0.0/8');
  const value = fc.oneof(word, fc.nat(400), fc.array(word), fc.jsonValue({ maxDepth: 2 }));
  await fc.assert(fc.property(fc.constantFrom(...BY_FLAG.keys(), 'unknown'), value, assertAgreement), {
    numRuns: sized(300, 20_000),
  });
});
