/**
 * Thrown by the parsers of request bodies (git push, GraphQL, MCP, JSON) if they cannot tell for certain what a body
 * does. A rule on the body then denies the request. The message is the reason that users see. It completes "the body
 * …", as in "is a signed push", and must not quote the client's text.
 */
export class Unreadable extends Error {}
