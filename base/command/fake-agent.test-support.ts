/** A server on a unix socket with prepared responses, to test commands without an agent. */
import assert from 'node:assert/strict';
import { createServer, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { temporaryFolder } from '../core/folder.test-support.ts';
import type { Command } from 'commander';
import type { Context } from './context.ts';
import { addHostOption, emptyProgram, execute } from './execute.ts';
import type { Io } from './io.ts';

type Run = (argv: string[], io: Io) => Promise<number>;
type Reply = (response: ServerResponse) => void;

/** Responses by "METHOD /path?query": the JSON body, or a function that writes the response. */
export type Answers = Record<string, unknown>;

export interface FakeAgent extends AsyncDisposable {
  socket: string;
  /** The requests so far. */
  requests: { line: string; body: unknown }[];
  /** Runs a command line with this agent. */
  weir(line: string, options?: { stdin?: string; interrupted?: AbortSignal }): Promise<Ran>;
}

export interface Ran {
  code: number;
  out: string;
  err: string;
}

/** Runs one command line in this process. */
async function runWeir(run: Run, argv: string[], change: Partial<Io> = {}): Promise<Ran> {
  const ran = { code: 0, out: '', err: '' };
  const io: Io = {
    out: (text) => void (ran.out += text),
    err: (text) => void (ran.err += text),
    env: {},
    readStdin: () => Promise.resolve(''),
    openStdin: () => Readable.from([]),
    interrupted: new AbortController().signal,
    ...change,
  };
  ran.code = await run(argv, io);
  return ran;
}

/** Responds with an error, as the agent does. */
export function refuse(status: number, body: unknown): Reply {
  return (response) =>
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}

/** Splits a command line at spaces and removes single quotes. */
function words(line: string): string[] {
  return [...line.matchAll(/(?:'[^']*'|[^\s'])+/g)].map(([word]) => word.replaceAll("'", ''));
}

async function fakeAgent(run: Run, answers: Answers): Promise<FakeAgent> {
  const folder = temporaryFolder();
  const socket = join(folder, 'weir.sock');
  const requests: FakeAgent['requests'] = [];
  const server = createServer((request, response) => {
    let text = '';
    request.on('data', (chunk) => (text += String(chunk)));
    request.on('end', () => {
      const line = `${request.method} ${request.url}`;
      requests.push({ line, body: text === '' ? undefined : JSON.parse(text) });
      const answer = answers[line];
      if (typeof answer === 'function') (answer as Reply)(response);
      else if (answer === undefined) refuse(404, { code: 'X', message: `no response for ${line}` })(response);
      else response.end(JSON.stringify(answer));
    });
  });
  await new Promise<void>((resolve) => server.listen(socket, resolve));
  return {
    socket,
    requests,
    weir: (line, { stdin = '', ...change } = {}) =>
      runWeir(run, words(line), {
        env: { WEIR_SOCK: socket },
        readStdin: () => Promise.resolve(stdin),
        ...change,
      }),
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

/** Defines a test for each command line. The expected output starts after the first line break of `out`. */
function prints(
  run: Run,
  answers: Answers,
  cases: { line: string; code?: number; out: string; err?: string }[],
): void {
  for (const { line, code = 0, out, err = '' } of cases) {
    test(`weir ${line}`, async () => {
      await using agent = await fakeAgent(run, answers);
      assert.deepEqual(await agent.weir(line), { code, out: `${out.slice(1)}\n`, err });
    });
  }
}

/** Defines tests that `-o json` prints the response of the API unchanged. */
function printsJson(run: Run, answers: Answers, cases: { line: string; want: unknown }[]): void {
  for (const { line, want } of cases) {
    test(`weir ${line} -o json prints the API response`, async () => {
      await using agent = await fakeAgent(run, answers);
      const { code, out, err } = await agent.weir(`${line} -o json`);
      assert.deepEqual({ code, value: JSON.parse(out) as unknown, err }, { code: 0, value: want, err: '' });
    });
  }
}

/** Returns the functions above for a program that has these commands. */
export function withCommands(...commands: ((program: Command, context: Context) => void)[]) {
  const create = (context: Context): Command => {
    const program = addHostOption(emptyProgram(context));
    for (const add of commands) add(program, context);
    return program;
  };
  return withProgram((argv, io) => execute(create, argv, io));
}

export function withProgram(run: Run) {
  return {
    runWeir: runWeir.bind(null, run),
    fakeAgent: fakeAgent.bind(null, run),
    prints: prints.bind(null, run),
    printsJson: printsJson.bind(null, run),
  };
}
