/** `weir protect`: learns what containers need, and then allows only that. It shows each change before it makes it. */
import { type Command, Option } from 'commander';
import {
  type Client,
  collect,
  CommandError,
  type Context,
  Dialog,
  forSeconds,
  type Io,
  type OutputOptions,
  printable,
  show,
  sinceSeconds,
  usage,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { readPolicyFiles } from '../../../network/cli.ts';
import { includeBridges } from '../../bridges/cli.ts';
import { behindText, changeText, isEmptyChange, labelsText, protectionText } from './text.ts';

interface Options extends OutputOptions {
  all?: true;
  auto?: true;
  after?: number;
  trial?: true;
  enforce?: true;
  apply?: string;
  check?: string;
  off?: true;
  add?: string[];
  ingress?: true;
  exact?: true;
  remove?: string[];
  for?: number;
  since?: number;
  list?: true;
  export?: 'rules' | 'labels' | 'policy';
  dryRun?: true;
  yes?: true;
}

const MAX_DAYS = 30;
const MODES = ['auto', 'trial', 'enforce', 'off', 'add', 'remove', 'for', 'list', 'export', 'apply', 'check'];

const NEEDS = Object.entries({
  since: ['enforce', 'trial'],
  exact: ['enforce', 'trial'],
  ingress: ['add'],
  after: ['auto'],
});

function toAction(options: Options): api.ProtectionRequest {
  const { add, after, exact, ingress, off, remove, for: seconds, since } = options;
  const ending = (['enforce', 'trial'] as const).find((action) => options[action]);
  if (ending) return { action: ending, ...(since && { sinceSeconds: since }), ...(exact && { exact }) };
  if (add !== undefined) return { action: 'add', entries: add, direction: ingress ? 'ingress' : 'egress' };
  if (remove !== undefined) return { action: 'remove', entries: remove };
  const [action, time] = options.auto
    ? (['auto', after] as const)
    : ([off ? 'off' : 'learn', seconds] as const);
  return { action, ...(time && { seconds: time }) };
}

function toRequest(names: string[], options: Options): api.ProtectionRequest {
  const { all = false } = options;
  if (all === names.length > 0)
    throw usage(
      'name projects or containers, or pass --all',
      'write one of the two, as in weir protect shop',
    );
  for (const [flag, needed] of NEEDS)
    if (flag in options && !needed.some((each) => each in options))
      throw usage(`--${flag} needs --${needed.join(' or --')}`);
  return { ...toAction(options), ...(all ? { all } : { names }) };
}

function nextStep({ action, names = ['--all'], seconds }: api.ProtectionRequest): string {
  if (action === 'enforce') return 'Enforced. `weir review` lists what is denied from now on.\n';
  if (action === 'trial') return 'In trial. `weir review` lists what enforcing would deny.\n';
  if (action === 'auto')
    return 'weir takes the next steps by itself. `weir ps` says what each service waits for.\n';
  if (action !== 'learn' || seconds !== undefined) return 'Done.\n';
  return `Use the containers for a while, also their rare jobs. Then run: weir protect ${names.join(' ')} --enforce\n`;
}

async function confirm(io: Io, plan: api.ProtectionChange): Promise<void> {
  io.err(changeText(plan));
  using dialog = Dialog.open(io);
  if (dialog === undefined)
    throw usage(
      'weir protect cannot ask without a terminal, and has changed nothing',
      'pass --yes, or --dry-run',
    );
  if (!(await dialog.confirm())) throw new CommandError('nothing was changed');
}

/** Learning without an end changes no verdict, so it needs no answer. */
const isHarmless = ({ action, seconds }: api.ProtectionRequest): boolean =>
  action === 'learn' && seconds === undefined;

/** Turns the rules on the bridges on for a request, unless the agent refuses it. Returns its names that were on one. */
function turnBridgesOn(
  io: Io,
  client: Client,
  request: api.ProtectionRequest,
  options: Options,
): Promise<string[]> {
  const check = (): Promise<unknown> =>
    client.call('changeProtection', { body: { ...request, dryRun: true } }).catch((error: CommandError) => {
      // The agent finds a container on a bridge, also as a peer, only once the rules are on.
      if (error.code !== 'PROTECT_NOT_FOUND' && error.code !== 'PROTECT_ENTRY_REFUSED') throw error;
    });
  return includeBridges(io, client, request.names ?? [], {
    ...options,
    check,
    needsYes: !isHarmless(request),
  });
}

async function change(
  io: Io,
  client: Client,
  request: api.ProtectionRequest,
  options: Options,
): Promise<void> {
  const send = (more: Partial<api.ProtectionRequest>): Promise<api.ProtectionChange> =>
    client.call('changeProtection', { body: { ...request, ...more } });
  if (options.dryRun) return show(io, options, await send({ dryRun: true }), changeText);
  const plan = options.yes || isHarmless(request) ? undefined : await send({ dryRun: true });
  if (plan !== undefined && isEmptyChange(plan)) return show(io, options, plan, changeText);
  if (plan !== undefined) await confirm(io, plan);
  const result = await send(plan ? { only: plan.added } : {});
  await show(
    io,
    options,
    result,
    () => (plan ? '' : changeText(result)) + (isEmptyChange(result) ? '' : nextStep(request)),
  );
  io.err(behindText(result));
}

async function exportRules(io: Io, client: Client, name: string[], options: Options): Promise<void> {
  const found = await client.call('exportProtection', { query: { name } });
  const isLabels = options.export === 'labels';
  if ((isLabels ? found.containers : found.rules).length === 0)
    throw new CommandError('there are no rules to export; `weir protect --enforce` writes them');
  if (isLabels) for (const note of found.notes) io.err(`weir: ${printable(note)}\n`);
  const texts = {
    rules: () => found.file,
    labels: () => labelsText(found),
    policy: () => `${JSON.stringify(found.rules, null, 2)}\n`,
  };
  await show(io, options, found, texts[options.export!]);
}

/** Returns the text of a file of rules. It is checked here, so that a mistake is reported with the file's name. */
async function checkedFile(io: Io, path: string): Promise<{ text: string; entries: number }> {
  const [{ readRulesFile }, sources] = await Promise.all([
    import('../rules-file.ts'),
    readPolicyFiles([path], io),
  ]);
  const { name, text } = sources[0]!;
  if (sources.length > 1) throw usage(`${path} has several files`, 'name one of them');
  try {
    return { text, entries: readRulesFile(text, name).lines.length };
  } catch (error) {
    throw new CommandError((error as Error).message);
  }
}

async function useFile(io: Io, connect: () => Client, names: string[], options: Options): Promise<void> {
  const other = ['all', ...NEEDS.map(([flag]) => flag)].find((flag) => flag in options);
  if (names.length > 0 || other !== undefined)
    throw usage(`a file names its containers itself, so it takes no ${other ? `--${other}` : 'names'}`);
  const { text, entries } = await checkedFile(io, options.apply ?? options.check!);
  if (options.check !== undefined) return show(io, options, { entries }, () => 'The file is valid.\n');
  const request = { action: 'apply', file: text } as const;
  await turnBridgesOn(io, connect(), request, options);
  await change(io, connect(), request, options);
}

async function protect(io: Io, client: Client, names: string[], options: Options): Promise<void> {
  if (options.export !== undefined) return exportRules(io, client, names, options);
  const isBare =
    names.length === 0 && !['all', ...NEEDS.map(([flag]) => flag), ...MODES].some((key) => key in options);
  if (options.list || isBare)
    return show(io, options, await client.call('getProtection', { query: { name: names } }), protectionText);
  const request = toRequest(names, options);
  // --enforce does not turn the rules on: nothing has been seen on the bridges before, so it would deny everything.
  const onBridges =
    ['learn', 'trial', 'auto'].includes(request.action) || (request.action === 'add' && names.length > 0)
      ? await turnBridgesOn(io, client, request, options)
      : [];
  if (!options.dryRun || onBridges.length === 0) return change(io, client, request, options);
  // The agent can plan for containers on bridges only once the rules are on.
  const { revision } = await client.call('getPolicy', { query: {} });
  const notes = [`then ${names.join(', ')} would ${request.action === 'add' ? 'get the entries' : 'learn'}`];
  return show(
    io,
    options,
    { revision, scopes: [], added: [], removed: [], notes },
    () => `${printable(notes.join())}\n`,
  );
}

function mode(flags: string, description: string): Option {
  const option = new Option(flags, description);
  return option.conflicts(MODES.filter((other) => other !== option.name()));
}

export function addProtect(program: Command, context: Context): void {
  withOutput(program.command('protect'))
    .description('learn which connections containers need, and then allow only these')
    .argument('[names...]', 'Compose projects, PROJECT/SERVICE, or containers')
    .option('--all', 'all projects and containers; later ones start learning by themselves')
    .addOption(mode('--auto', 'take each service from learning to trial to enforced, when it is quiet'))
    .option(
      '--after <time>',
      'with --auto: the time without anything new before each step; default: 4d',
      forSeconds(MAX_DAYS, '--after'),
    )
    .addOption(mode('--trial', 'enforce on paper: deny nothing, and list in the review what would be denied'))
    .addOption(mode('--enforce', 'allow only what was seen'))
    .option(
      '--since <time>',
      'with --enforce or --trial: add what was seen in this time, such as 7d; default: since learning began',
      sinceSeconds,
    )
    .option(
      '--exact',
      'with --enforce or --trial: learn no patterns of names, no ranges of ports, and no mail to any server',
    )
    .addOption(
      mode(
        '--for <time>',
        'learn for this time, such as 1h, also if enforced; then add that and enforce',
      ).argParser(forSeconds(MAX_DAYS)),
    )
    .addOption(mode('--off', 'end the protection, and delete its rules'))
    .addOption(
      mode(
        '--add <entry>',
        'allow connections to a peer, such as *.example.com:443 or internet; can be repeated',
      ).argParser(collect),
    )
    .option('--ingress', 'with --add: allow connections from that peer instead')
    .addOption(mode('--remove <entry>', 'remove an entry from the rules; can be repeated').argParser(collect))
    .addOption(mode('--list', 'show the states and rules; the default without names'))
    .addOption(
      mode('--export <form>', 'print the rules as a short YAML file, as labels, or as a policy file').choices(
        ['rules', 'labels', 'policy'],
      ),
    )
    .addOption(mode('--apply <file>', 'set the states and rules of a file of --export rules'))
    .addOption(mode('--check <file>', 'only check such a file; needs no agent'))
    .option('--dry-run', 'only show what would change')
    .option('-y, --yes', 'do not ask')
    .action((names: string[], options: Options, command: Command) =>
      (options.apply ?? options.check) === undefined
        ? protect(context.io, context.client(command), names, options)
        : useFile(context.io, () => context.client(command), names, options),
    );
}
