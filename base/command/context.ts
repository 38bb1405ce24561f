/**
 * The `Context` that each subcommand of `weir` gets: its input and output, its exit code, and a client for the API of
 * the agent. Tests run commands with a context of their own. Also has two helpers for defining commands with the
 * library commander.
 */
import type { Command } from 'commander';
import { Client, DEFAULT_HOST } from './client.ts';
import type { Io } from './io.ts';

export interface Context {
  io: Io;
  /** Set by a command that succeeded but reports a problem. */
  exitCode: number;
  /** Returns a client for the socket in -H or WEIR_SOCK. Throws a usage error if the address is not valid. */
  client(command: Command): Client;
}

export function createContext(io: Io): Context {
  const host = (command: Command): string =>
    (command.optsWithGlobals<{ host?: string }>().host ?? io.env['WEIR_SOCK']) || DEFAULT_HOST;
  return { io, exitCode: 0, client: (command) => new Client(host(command)) };
}

/** Collects the values of a repeated option in an array. Pass it to commander as the parser of the option. */
export function collect(value: string, before: string[] | undefined): string[] {
  return [...(before ?? []), value];
}

/** Returns a command that has already been added, such as `policy`, so that another folder can add subcommands to it. */
export function groupNamed(program: Command, name: string): Command {
  return program.commands.find((command) => command.name() === name)!;
}
