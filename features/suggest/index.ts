/**
 * Suggests rules that allow exactly the connections and requests that the hosts have seen (`weir policy suggest`). It
 * reads the agent's state through the interfaces of sources.ts, and changes nothing.
 *
 * `endsOf`, `endsOfQuery` and `endsOfRequest` name the ends of a flow as rules would, while its containers still exist.
 * observe/ records and stores them, with the other consumers of flows. `suggestionsOf` collects the records of all hosts,
 * and rejects if one of them does not answer.
 */
export { observedTimesOf, suggestionsOf } from './all-hosts.ts';
export { withAllNames } from './all-names.ts';
export { endNamesOf, namesNow } from './end-names.ts';
export { endsOf, endsOfQuery, endsOfRequest } from './ends.ts';
export { answerEntry, isOutsideAnswer } from './lookups.ts';
export { namedBy } from './named-by.ts';
export { type ObservationQuery, observationsOf, openConnections } from './observations.ts';
export type { NameSources, ObservationSources, SuggestSources } from './sources.ts';
export { suggestionsFor } from './suggestions.ts';
export { hostSuggestionOf } from './this-host.ts';
