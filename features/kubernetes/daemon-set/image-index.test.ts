/** scripts/image-index. test/lab/kubernetes-chart.long.test.ts gives its result to containerd. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { installedPath } from '../../../base/core/index.ts';

const folder = temporaryFolder();
const output = join(folder, 'all.tar');
const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex');

/** Returns the path of an archive whose only blob is the name of its architecture. */
function archive(architecture: string, version = '1'): string {
  const layout = mkdtempSync(join(folder, 'layout-'));
  const annotations = { 'org.opencontainers.image.ref.name': version };
  const image = { digest: `sha256:${hashOf(architecture)}`, platform: { architecture }, annotations };
  mkdirSync(join(layout, 'blobs/sha256'), { recursive: true });
  writeFileSync(join(layout, 'blobs/sha256', hashOf(architecture)), architecture);
  writeFileSync(join(layout, 'index.json'), JSON.stringify({ manifests: [image] }));
  writeFileSync(join(layout, 'oci-layout'), '{}');
  execFileSync('tar', ['-cf', `${layout}.tar`, '-C', layout, 'blobs', 'index.json', 'oci-layout']);
  return `${layout}.tar`;
}

const errorsOf = (...archives: string[]): string =>
  spawnSync(installedPath('scripts/image-index'), [output, ...archives], { encoding: 'utf8' }).stderr;

test('the index of the image has one name, and leads to the image of each architecture', () => {
  assert.equal(errorsOf(archive('amd64'), archive('arm64')), '');
  const read = (path: string): string => execFileSync('tar', ['-xOf', output, path], { encoding: 'utf8' });
  const blob = ({ digest }: { digest: string }): string => read(`blobs/${digest.replace(':', '/')}`);
  const [named, ...others] = JSON.parse(read('index.json')).manifests;
  assert.deepEqual([named.annotations, others], [{ 'org.opencontainers.image.ref.name': '1' }, []]);
  const index = blob(named);
  assert.deepEqual([named.digest, named.size], [`sha256:${hashOf(index)}`, index.length]);
  assert.deepEqual(JSON.parse(index).manifests.map(blob), ['amd64', 'arm64']);
});

test('no index is made of images of one architecture, or of two versions', () => {
  assert.match(errorsOf(archive('amd64'), archive('amd64')), /do not fit together/);
  assert.match(errorsOf(archive('amd64'), archive('arm64', '2')), /do not fit together/);
});
