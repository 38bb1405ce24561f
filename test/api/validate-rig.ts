/** Runs `weir policy validate` with a real Compose, and has a project that every version of Compose reads. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { folderWith } from '../../base/core/folder.test-support.ts';

const WEIR = fileURLToPath(new URL('../../../bin/weir', import.meta.url));

/** Validates c.yaml among these files, and returns the findings as `LINE SEVERITY MESSAGE`. */
export function findings(files: Record<string, string>, path = process.env['PATH']): string {
  const folder = folderWith(files);
  const { stdout } = spawnSync(WEIR, ['policy', 'validate', '-o', 'json', join(folder, 'c.yaml')], {
    env: { PATH: path, WEIR_SOCK: join(folder, 'none.sock'), GOOD: '80' },
    encoding: 'utf8',
  });
  const result = JSON.parse(stdout) as { findings: { line: number; severity: string; message: string }[] };
  return result.findings.map(({ line, severity, message }) => `${line} ${severity} ${message}`).join('\n');
}

export const PROJECT = {
  'base.yaml': 'services: { base: { image: a, labels: { weir.egress: db:0 } } }',
  '.env': 'A=99999\r\nPORT=${A}\r\nMODE=host\r\n',
  'c.yaml': `services:
  nested: { image: a, labels: ['weir.egress=db:\${PORT:-5432}'] }
  good: { image: a, labels: { weir.egress: 'db:$GOOD, db:\${NO:-1}, a:$GOOD GET /a$$' } }
  unset: { image: a, labels: { weir.egress: 'db:\${UNSET}' } }
  host: { image: a, network_mode: $MODE, labels: { weir.egress: none } }
  heir: { extends: { file: base.yaml, service: base } }
`,
};
export const EXPECTED =
  /^2 error service nested: .*99999.*\n4 warning .* not set\n5 error .*network_mode: host.*\n6 error service heir: .*db:0.*$/;
