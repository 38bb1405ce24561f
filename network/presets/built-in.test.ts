import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Presets, presetVersion } from '../../policy/index.ts';
import { BUILT_IN_PRESETS } from './built-in.ts';
import { readFolder } from './read-folder.ts';
import { PRESET_VERSIONS } from './versions.test-support.ts';

const presets = new Presets(readFolder(BUILT_IN_PRESETS).files).list();

test('all built-in presets are valid, and have a description', () => {
  assert.deepEqual(
    presets
      .filter(({ problem, description }) => problem === undefined && description !== '')
      .map(({ name }) => name),
    `anthropic apk apt azure-openai bedrock cargo claude codex composer conda copilot dockerhub gemini ghcr github
    github-pr github-review gitlab gitlab-mr gitlab-review go huggingface maven npm nuget openai playwright pypi rubygems vertex`.split(
      /\s+/,
    ),
  );
});

test('presets of registries allow only GET, HEAD, and POST to named paths', () => {
  const others =
    'anthropic azure-openai bedrock claude codex copilot gemini github-pr github-review gitlab-mr gitlab-review openai vertex';
  for (const { name, items } of presets.filter((each) => !others.split(' ').includes(each.name)))
    for (const item of items.filter((each) => !each.startsWith('unwanted ')))
      assert.match(item, /^\S+:(80|443) (GET\|HEAD( \/\S+)?|POST \/\S+( query)?)$/, name);
});

test('each built-in preset has the version that is recorded for it', () => {
  assert.deepEqual(
    Object.fromEntries(presets.map((each) => [each.name, presetVersion(each)])),
    Object.fromEntries(Object.values(PRESET_VERSIONS).flatMap((versions) => Object.entries(versions))),
  );
});

test('CHANGELOG.md names each built-in preset under the release that last changed it', () => {
  const sections = readFileSync(`${BUILT_IN_PRESETS}/../../CHANGELOG.md`, 'utf8').split(/^## /m);
  const section = (heading: string): string | undefined => sections.find((text) => text.startsWith(heading));
  for (const [release, versions] of Object.entries(PRESET_VERSIONS)) {
    const parts = (section(release) ?? section('Unreleased') ?? '').split(/^#+ /m);
    const notes = parts.find((text) => text.startsWith('Presets\n')) ?? '';
    const missing = Object.keys(versions).filter((name) => !notes.includes(`\`@${name}\``));
    assert.deepEqual(
      missing,
      [],
      `say under "Presets" of ${release} what has changed in ${missing.join(', ')}`,
    );
  }
});
