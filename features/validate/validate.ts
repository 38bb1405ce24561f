/**
 * Checks policy files and Compose files with the agent's own parsers, but in the command, so that it works in a hook of
 * git or in CI. If an agent can be used, it checks the rules instead, because it also knows what they select.
 */
import { existsSync } from 'node:fs';
import {
  type Client,
  CommandError,
  type Context,
  FAILED,
  NotRunning,
  type OutputOptions,
  printable,
  show,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { POLICY_MS, readPolicyFiles, reportText } from '../../network/cli.ts';
import { BUILT_IN_PRESETS, readFolder } from '../../network/index.ts';
import { compile, isDeclared, parsePolicy, Presets } from '../../policy/index.ts';
import { checkCompose, type Finding, readCompose } from './compose.ts';
import { resolveWithCompose } from './pairs.ts';

export interface ValidateOptions extends OutputOptions {
  presetDir?: string;
}

/** The last two fields exist if there is a Compose file. `labels` counts weir's labels and network options. */
type Result = api.Validation & { labels?: number; findings?: Finding[] };

/** Handles a failed call: returns undefined if there is no agent for this user, and throws all other errors again. */
function withoutAgent(error: unknown): undefined {
  if (error instanceof NotRunning || (error instanceof CommandError && error.code === 'ROOT_ONLY'))
    return undefined;
  throw error;
}

async function findPresets(client: Client, folder: string | undefined): Promise<Presets> {
  const builtIn = readFolder(BUILT_IN_PRESETS).files;
  const listed = folder === undefined ? await client.call('listPresets').catch(withoutAgent) : undefined;
  if (listed !== undefined) {
    const own = listed.filter(({ source }) => source === 'user');
    return new Presets(
      builtIn,
      own.map(({ name, path, items, problem }) =>
        problem === undefined ? { name, path, text: items.join('\n') } : { name, path, problem },
      ),
    );
  }
  if (folder === undefined) return new Presets(builtIn, readFolder('/etc/weir/presets').files);
  const { files, problem } = readFolder(folder);
  if (problem !== undefined || !existsSync(folder))
    throw new CommandError(problem ?? `--preset-dir: ${folder} does not exist`);
  return new Presets(builtIn, files);
}

async function checkRules(
  { io }: Context,
  client: Client,
  files: api.PolicySource[],
): Promise<api.Validation> {
  if (files.length === 0) return { valid: true, count: 0, rules: [] };
  const answer = await client
    .call('validatePolicy', { body: { files }, timeoutMs: POLICY_MS })
    .catch(withoutAgent);
  if (answer !== undefined) return answer;
  const rules = files
    .flatMap(({ text, name }) => parsePolicy(text, name))
    .filter((rule) => !isDeclared(rule));
  compile(rules);
  io.err('weir: checked without an agent; with one, and as root, this also shows what the rules select\n');
  return { valid: true, count: rules.length, rules: [] };
}

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

function resultText({ valid, count, rules, labels = 0, findings = [] }: Result): string {
  const lines = findings.map(
    ({ file, line, severity, message }) => `${printable(`${file}:${line}: ${severity}: ${message}`)}\n`,
  );
  const errors = findings.filter(({ severity }) => severity === 'error');
  if (!valid) return `${lines.join('')}Invalid: ${counted(errors.length, 'error')}\n`;
  const checked = labels === 0 ? '' : `Checked: ${counted(labels, 'label')}\n`;
  return `Valid: ${counted(count, 'rule')}\n${reportText(rules)}${checked}${lines.join('')}`;
}

export async function validate(
  context: Context,
  client: Client,
  paths: string[],
  options: ValidateOptions,
): Promise<void> {
  const { io } = context;
  const files = (await readPolicyFiles(paths, io)).map((source) => ({ source, ...readCompose(source) }));
  const result: Result = await checkRules(
    context,
    client,
    files.filter(({ hasRules }) => hasRules).map(({ source }) => source),
  );
  if (files.some(({ documents }) => documents.length > 0)) {
    const presets = await findPresets(client, options.presetDir);
    const checked = [];
    for (const { source, documents } of files.filter((file) => file.documents.length > 0)) {
      const scope = { file: source.name, presets, resolved: await resolveWithCompose(source, io.env) };
      checked.push(...documents.map((root) => checkCompose(root, scope)));
    }
    result.labels = checked.reduce((sum, { labels }) => sum + labels, 0);
    result.findings = checked.flatMap(({ findings }) => findings);
    result.valid = result.findings.every(({ severity }) => severity !== 'error');
  }
  await show(io, options, result, resultText);
  if (!result.valid) context.exitCode = FAILED;
}
