/**
 * Moves Compose projects from Docker's bridge to weir, and back (`weir adopt`).
 *
 * The command does the work, because it needs the user's files and Compose. `plan/` decides what moves, `move/`
 * replaces the networks while it keeps the containers, and `compose/` reads and edits the files. The agent only keeps
 * the records, and compares them with Docker for `weir status`.
 *
 * Guarantees: no container is removed or recreated, so no data is lost. A move is recorded before its first change, and
 * ends either complete or undone, also after a kill or a power cut. Every line that weir writes into a user's file has a
 * comment by which it can be removed.
 *
 * This file exports what `weir policy suggest --override` and `weir policy validate` share with the command.
 */
export {
  isCreatedByWeir,
  isOwnFile,
  isSuggestedInto,
  overrideBeside,
  readText,
  usualOverride,
  withLabelValue,
  withoutRules,
  withOwnRules,
  withRuleLabels,
  writeText,
} from './compose/files.ts';
export { upCommand } from './compose/commands.ts';
export { fileFor } from './compose/includes.ts';
export { labelIn, NotEditable, parseContent, valueAt } from './compose/marked-lines.ts';
export {
  askCompose,
  type ComposeConfig,
  ComposeFailed,
  guessConfig,
  resolveFile,
} from './compose/program.ts';
export { findProjects, type Project } from './compose/project.ts';
export { Docker, PROJECT, SERVICE } from './docker.ts';
