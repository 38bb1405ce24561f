/** Reads the files in agents/, each of which says how to install and start one coding agent. */
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { usage } from '../../../base/command/index.ts';
// past the index: loading it would delay each start
import { installedPath } from '../../../base/core/installation.ts';
import { AGENT_NAMES } from './agent-names.ts';

/** A secret that a sandbox gets if the host has it. */
export interface Key {
  secret: string;
  /** The value of `--for` with which the user stores it. */
  recipe: string;
  /** The same for a sandbox that also has a token for GitHub. */
  besideGitHub?: string;
  /** A secret of any name counts as this key if it goes to this site. */
  site: string;
}

export interface CodingAgent {
  name: string;
  title: string;
  /** The npm package that has its command. */
  package?: string;
  command: [string, ...string[]];
  /** Entries of `--allow`. */
  allow?: string[];
  /** It needs one of these, and gets the first that exists. */
  keys?: Key[];
  variables?: Record<string, string>;
  /** The file in the home folder from which it reads instructions. */
  instructions?: string;
  /** A shell script that runs in the home folder before each start. `$project` is the folder of the clone. */
  setup?: string;
}

/** Throws a usage error for an unknown name. */
export function readCodingAgent(name: string): CodingAgent {
  if (!AGENT_NAMES.includes(name))
    throw usage(`"${name}" is no coding agent that weir knows`, `write one of ${AGENT_NAMES.join(', ')}`);
  const text = readFileSync(installedPath(`features/sandbox/coding/agents/${name}.yaml`), 'utf8');
  return { name, ...(parse(text) as Omit<CodingAgent, 'name'>) };
}
