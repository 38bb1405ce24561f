/** Plans `weir protect --apply`. A file replaces the states and lasting entries of what it names, and leaves the rest. */
import type { Plan } from './enforce.ts';
import { NOTHING } from './entries.ts';
import {
  distinct,
  findScope,
  includes,
  isEverything,
  isProject,
  type Line,
  lineKey,
  type Protection,
  type Scope,
  type Selector,
  selectorKey,
} from './protection.ts';
import { type FileScope, isInFile, readRulesFile } from './rules-file.ts';

const key = (line: Line): string => `${line.action} ${lineKey(line)}`;

/** Throws UserError POLICY_INVALID. */
export function planFile({ scopes, lines }: Protection, text: string, since: string): Plan {
  const file = readRulesFile(text, 'the file');
  const named = new Set(file.named.map(selectorKey));
  const projects = file.scopes.filter(({ selector }) => isProject(selector));
  const isReplaced = ({ selector }: { selector: Selector }): boolean =>
    named.has(selectorKey(selector)) || projects.some((project) => includes(project.selector, selector));
  const formerScopes = new Map(scopes.map((scope) => [selectorKey(scope.selector), scope]));
  const wanted = file.scopes.map((scope) =>
    toScope(scope, formerScopes.get(selectorKey(scope.selector)), since),
  );
  // A service that the file has without a state gets that of its project.
  const kept = scopes.filter(
    ({ selector }) => isEverything(selector) || isProject(selector) || !named.has(selectorKey(selector)),
  );
  const inFile = new Map(file.lines.map((line) => [key(line), line]));
  // A line that stays keeps its decision and its reason.
  const staying = lines.filter(
    (line) => !isInFile(line) || !isReplaced(line) || inFile.delete(key(line)) || line.entry === NOTHING,
  );
  const after = distinct([...kept, ...wanted]);
  const ended = scopes.filter(
    (scope) =>
      !kept.includes(scope) &&
      !wanted.some((each) => selectorKey(each.selector) === selectorKey(scope.selector)),
  );
  return {
    scopes: [
      ...wanted.filter((scope) => !scopes.includes(scope)),
      ...ended.map(({ selector }) => ({ ...findScope(after, selector)!, selector })),
    ],
    protection: { scopes: after, lines: [...staying, ...inFile.values()] },
  };
}

/** A project keeps the services that the file lacks: they would learn otherwise, and so be open. */
function toScope(scope: FileScope, former: Scope | undefined, since: string): Scope {
  const services =
    scope.services && [...new Set([...scope.services, ...(former?.services ?? [])])].toSorted();
  const isSameState = former?.state === scope.state;
  if (isSameState && former.autoSeconds === scope.autoSeconds && former.services?.length === services?.length)
    return former;
  return { ...scope, since: isSameState ? former.since : since, ...(services && { services }) };
}
