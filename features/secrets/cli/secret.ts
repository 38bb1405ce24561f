/**
 * `weir secret`: sets, lists and deletes this host's secrets.
 *
 * The value comes from standard input, a file or a prompt, because other users can see a command line. A user may still
 * put it into an argument by mistake, so the errors here avoid quoting arguments and paths.
 */
import { createReadStream } from 'node:fs';
import { addAbortSignal, type Readable } from 'node:stream';
import type { Command } from 'commander';
import {
  collect,
  CommandError,
  type Context,
  durationText,
  type Io,
  type OutputOptions,
  parseDuration,
  printable,
  show,
  table,
  usage,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

/** @limit secrets | size of what `weir secret set` reads: its standard input, or the file of an option such as `--cert` | The command fails. */
const MAX_BYTES = 1024 * 1024;
/** The texts for errors of reading a file. Node's own messages quote the path, which could be the secret. */
const REASONS: Record<string, string> = {
  ENOENT: 'no such file; the option takes a path, not the content',
  ENAMETOOLONG: 'no such file; the option takes a path, not the content',
  EACCES: 'no permission',
  EISDIR: 'it is a folder',
  ABORT_ERR: 'interrupted',
};

/** The hint for errors that leave open whether the agent has made the change. */
const outcomeHint = '"weir secret list" shows whether it was changed';

interface SetOptions extends OutputOptions {
  for?: string[];
  header?: string[];
  basic?: string;
  query?: string;
  file?: string;
  fromCommand?: string;
  every?: string;
  cert?: string;
  key?: string;
  ca?: string;
}

function requireName(name: string): string {
  if (name === '') throw usage('the name of the secret is empty');
  return name;
}

/**
 * Throws unless the only argument is the name. This replaces commander's checks, whose messages could quote a secret's
 * value.
 */
function requireOnlyName(words: readonly string[]): void {
  const hint = 'the value comes from standard input or --file, because others can see a command line';
  const option = words.map((word) => /^(--[a-z][a-z-]{0,15}|-[a-z])(=|$)/i.exec(word)?.[1]).find(Boolean);
  if (option !== undefined) throw usage(`unknown option ${option}`, `see --help; ${hint}`);
  if (words.length > 1 || words[0]?.includes('='))
    throw usage(
      'only the name of the secret is an argument',
      `${hint}; --header and --from-command need quotes, --for commas`,
    );
}

async function readSpec(io: Io, name: string, options: SetOptions): Promise<api.SecretSpec> {
  const { for: names, header: [header, ...others] = [], basic, query, file } = options;
  if (others.length > 0) throw usage('a secret has one --header', 'set one secret for each header');
  const pems = await readPems(io, options);
  const renewal = renewalSpec(options);
  // The value comes from `--file`, or from standard input unless certificates or a renewal are given.
  const hasValue = file !== undefined || Object.keys({ ...pems, ...renewal }).length === 0;
  return {
    ...pems,
    ...renewal,
    ...(names && { names }),
    ...(header !== undefined && { header }),
    ...(basic !== undefined && { basic }),
    ...(query !== undefined && { query }),
    ...(hasValue && { value: await readValue(io, name, file) }),
  };
}

function renewalSpec({ fromCommand: command, every }: SetOptions): api.SecretSpec {
  const everySeconds = every === undefined ? undefined : parseDuration(every);
  if (every !== undefined && everySeconds === undefined)
    throw usage('--every is not a duration', 'write 90s, 30m or 12h');
  return { ...(command !== undefined && { command }), ...(everySeconds !== undefined && { everySeconds }) };
}

function renewalText({ everySeconds }: api.Secret): string {
  return everySeconds === undefined ? '' : `, renewed every ${durationText(everySeconds)}`;
}

async function readPems(io: Io, { cert, key, ca }: SetOptions): Promise<api.SecretSpec> {
  const texts = new Map<string, string>(); // The contents are cached by path, because a pipe can be read only once.
  const read = async (path: string, option: string): Promise<string> => {
    texts.set(path, texts.get(path) ?? (await readInput(io, path, option)));
    return texts.get(path) ?? '';
  };
  return {
    ...(cert !== undefined && { certificate: await read(cert, '--cert') }),
    ...(key !== undefined && { key: await read(key, '--key') }),
    ...(ca !== undefined && { authority: await read(ca, '--ca') }),
  };
}

function readValue(io: Io, name: string, file = '-'): Promise<string> {
  if (file !== '-' || io.openStdin().isTTY !== true) return readInput(io, file, '--file');
  return prompt(io, io.openStdin(), `Value of ${printable(name)} (not shown): `);
}

function changeText({ secret }: api.SecretChange): string {
  const { name, kind, names, header } = secret;
  const where = (names.length === 0 ? '' : ` for ${names.join(', ')}`) + renewalText(secret);
  if (header !== undefined)
    return `Set secret ${name}: ${header.startsWith('?') ? 'parameter' : 'header'} ${header}${where}\n`;
  const note = kind === 'value' ? '; the label weir.secrets needs --for and --header' : '';
  return `Set secret ${name}${where}. Policy files can use it${note}\n`;
}

function list(secrets: api.Secret[]): string {
  const time = (text: string): string => `${text.slice(0, 19)}Z`;
  return table(
    ['NAME', 'KIND', 'FOR', 'HEADER', 'SET', 'CONTAINERS', 'RULES'],
    secrets.map((secret) => {
      const { name, kind, expires, names, header = '', setAt, containers, rules } = secret;
      const what =
        expires === undefined ? kind + renewalText(secret) : `${kind} until ${expires.slice(0, 10)}`;
      return [name, what, names, header, time(setAt), containers, rules];
    }),
  );
}

function deletionText(name: string, { containers, rules }: api.SecretUsers): string {
  const lines = [`Deleted secret ${name}`];
  if (containers.length > 0)
    lines.push(`These containers no longer get it, and cannot start again: ${containers.join(', ')}`);
  if (rules.length > 0) lines.push(`These rules allow nothing where they need it: ${rules.join('; ')}`);
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function addSet(group: Command, context: Context): void {
  withOutput(group.command('set'))
    .description(
      'store a value from standard input, or certificates; options that are left out stay as they are',
    )
    .argument('<name>', 'name of the secret, as in the label weir.secrets or in rules')
    .option(
      '--for <names>',
      'the only places that may get the value, as NAME[:PORT][/PATH] (may be repeated); or a recipe such as @github',
      collect,
    )
    .option(
      '--header <header>',
      "header for containers with the label, as in 'Authorization: Bearer {}'",
      collect,
    )
    .option('--basic <user>', "in place of --header: send the value as this user's password")
    .option('--query <name>', 'in place of --header: send the value as this parameter of the URL')
    .option('--file <path>', 'read the value from this file')
    .option(
      '--from-command <command>',
      'take the value from this shell command, which the agent runs as root',
    )
    .option('--every <duration>', 'run that command again after this time, such as 30m')
    .option('--cert <path>', 'PEM certificate and chain, for terminatingTLS or originatingTLS')
    .option('--key <path>', 'PEM key of that certificate')
    .option('--ca <path>', 'PEM CA certificates of the servers, for originatingTLS')
    // `requireOnlyName` checks these instead.
    .allowExcessArguments()
    .allowUnknownOption()
    .action(async (name: string, options: SetOptions, command: Command) => {
      requireOnlyName(command.args);
      const [client, id] = [context.client(command), requireName(name)];
      const body = await readSpec(context.io, name, options);
      const change = await client.call('setSecret', { id, body, outcomeHint });
      await show(context.io, options, change, changeText);
      for (const warning of change.warnings) context.io.err(`warning: ${printable(warning)}\n`);
    });
}

export function addSecret(program: Command, context: Context): void {
  const group = program
    .command('secret')
    .description('manage API keys that containers use without having them');
  addSet(group, context);
  withOutput(group.command('list'))
    .description('list the secrets of this host, without their values')
    .action(async (options: OutputOptions, command: Command) => {
      await show(context.io, options, await context.client(command).call('listSecrets'), list);
    });
  withOutput(group.command('delete'))
    .description('delete a secret, and show which containers and rules lose it')
    .argument('<name>', 'name of the secret')
    .action(async (name: string, options: OutputOptions, command: Command) => {
      const users = await context
        .client(command)
        .call('deleteSecret', { id: requireName(name), outcomeHint });
      await show(context.io, options, users, (found) => deletionText(name, found));
    });
}

// The functions below read a secret's value from a file, a pipe or the terminal. Their errors quote neither the value
// nor a path, which could be the value by mistake.

/** Reads the file of `option`; "-" is standard input. */
export async function readInput(io: Io, path: string, option: string): Promise<string> {
  const what = path === '-' ? 'standard input' : `the file of ${option}`;
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    const input = path === '-' ? io.openStdin() : createReadStream(path);
    for await (const chunk of addAbortSignal(io.interrupted, input) as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      size += chunk.length;
      if (size > MAX_BYTES) break;
    }
  } catch (error) {
    const { code = 'unknown error' } = error as NodeJS.ErrnoException;
    throw new CommandError(`cannot read ${what}: ${REASONS[code] ?? code}`);
  }
  if (size > MAX_BYTES) throw new CommandError(`${what} has more than 1 MiB, which is too much for a secret`);
  return decode(Buffer.concat(chunks));
}

/**
 * Decodes a file as UTF-8, or as the UTF-16 that PowerShell and Notepad write. A value starts with ASCII, so the
 * position of a zero byte shows the byte order even without a byte order mark.
 */
function decode(bytes: Buffer): string {
  const [first, second] = bytes;
  if (first === 0xfe || first === 0) return new TextDecoder('utf-16be').decode(bytes);
  return new TextDecoder(first === 0xff || second === 0 ? 'utf-16le' : 'utf-8').decode(bytes);
}

/** Asks for a line without showing it. Returns all lines of a text that is pasted at once. */
export function prompt(io: Io, input: Readable, question: string): Promise<string> {
  const { createInterface } = process.getBuiltinModule('node:readline');
  const terminal = createInterface({ input, terminal: true, historySize: 0, signal: io.interrupted });
  io.err(question);
  const lines: string[] = [];
  return new Promise((resolve, reject) => {
    terminal.on('line', (line) => {
      if (lines.push(line) === 1) setImmediate(() => terminal.close());
    });
    terminal.once('close', () => {
      io.err('\n');
      if (lines.length === 0) reject(new CommandError('no value was entered'));
      else resolve([...lines, terminal.line].join('\n'));
    });
  });
}
