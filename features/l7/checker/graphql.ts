/**
 * Lists what a GraphQL request does, so that rules can allow single mutations. The result is a list of weir's
 * operations, which HAProxy compares with the rules. For example, `mutation { a: addComment(…) { … } }` gives
 * `mutation addComment`. All queries give the one operation `query`. `Unreadable` denies the request.
 *
 * A client must not be able to hide a mutation. So a mutation counts by the fields at its root, whatever their aliases
 * are, and also if they come from fragments. Every query and mutation in the document counts, whichever of them
 * `operationName` chooses.
 */
import type { DocumentNode, FragmentDefinitionNode, SelectionSetNode } from 'graphql';
// These imports bypass the library's index, which would load all of it.
import { OperationTypeNode } from 'graphql/language/ast.js';
import { Kind } from 'graphql/language/kinds.js';
import { parse } from 'graphql/language/parser.js';
import { argumentFinder } from './graphql-arguments.ts';
import { isJsonObject, type JsonObject, requireKeys } from './json.ts';
import { Unreadable } from './unreadable.ts';
import { mutationOperations } from './values.ts';

/** The only keys that a request may have. Others, such as `id`, could name a stored operation. */
const KEYS = ['query', 'variables', 'operationName', 'extensions'];
/** Parsers disagree on whether these end a comment or a string, and so on what is code. */
const DISPUTED = /\r(?!\n)|[\u0085\u2028\u2029]|\\"""|[^\t\n\r -\uffff]/;

/**
 * Throws Unreadable unless the extensions are empty, or only name the client's library, as those of Apollo Client do. Any
 * other extension could select a stored operation, which the server would run instead of the document.
 */
function requireNoExtension(extensions: unknown): void {
  const given = extensions ?? {};
  if (!isJsonObject(given) || Object.keys(given).some((key) => key !== 'clientLibrary'))
    throw new Unreadable('has another GraphQL extension than clientLibrary');
}

function parseDocument(query: unknown): DocumentNode {
  if (typeof query !== 'string') throw new Unreadable('has no GraphQL document in "query"');
  if (DISPUTED.test(query)) throw new Unreadable('has a character that GraphQL servers read differently');
  try {
    return parse(query, { noLocation: true });
  } catch {
    throw new Unreadable('has a GraphQL document that is not valid');
  }
}

/** Returns the names of the fields at the top of these selections. It visits each fragment once, so cycles end. */
function rootFields(roots: SelectionSetNode[], fragments: Map<string, FragmentDefinitionNode>): string[] {
  const sets = new Set(roots);
  const names: string[] = [];
  for (const { selections } of sets)
    for (const each of selections) {
      if (each.kind === Kind.FIELD) {
        names.push(each.name.value);
        continue;
      }
      const fragment = each.kind === Kind.INLINE_FRAGMENT ? each : fragments.get(each.name.value);
      if (fragment === undefined) throw new Unreadable('uses a GraphQL fragment that it does not define');
      sets.add(fragment.selectionSet);
    }
  return names;
}

/** Returns the operations of a request. Throws Unreadable. */
export function readGraphql(request: JsonObject): string[] {
  requireKeys(request, KEYS);
  requireNoExtension(request['extensions']);
  const document = parseDocument(request['query']);
  const fragments = new Map<string, FragmentDefinitionNode>();
  const mutations: SelectionSetNode[] = [];
  let hasQuery = false;
  for (const each of document.definitions) {
    if (each.kind === Kind.FRAGMENT_DEFINITION && !fragments.has(each.name.value))
      fragments.set(each.name.value, each);
    else if (each.kind !== Kind.OPERATION_DEFINITION || each.operation === OperationTypeNode.SUBSCRIPTION)
      throw new Unreadable('has a GraphQL subscription, a type, or a fragment twice');
    else if (each.operation === OperationTypeNode.MUTATION) mutations.push(each.selectionSet);
    else hasQuery = true;
  }
  const fields = [...new Set(rootFields(mutations, fragments))];
  if (!hasQuery && fields.length === 0) throw new Unreadable('has no GraphQL operation');
  const find = argumentFinder(document, request['variables']);
  return [...(hasQuery ? ['query'] : []), ...fields.flatMap((name) => mutationOperations(name, find))];
}
