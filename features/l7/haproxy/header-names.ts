/**
 * HAProxy sends the names of headers in lower case, and cannot keep their spelling. These get their usual one, for
 * programs that compare them exactly.
 */
export const HEADER_NAMES = `
  Accept Accept-Encoding Accept-Language Accept-Ranges Allow Authorization Cache-Control Connection Content-Disposition
  Content-Encoding Content-Length Content-Range Content-Type Cookie Date ETag Expect Expires Host If-Match
  If-Modified-Since If-None-Match Keep-Alive Last-Modified Location Origin Range Referer Retry-After SOAPAction
  Sec-WebSocket-Accept Sec-WebSocket-Extensions Sec-WebSocket-Key Sec-WebSocket-Protocol Sec-WebSocket-Version Server
  Set-Cookie Transfer-Encoding Upgrade User-Agent Vary WWW-Authenticate X-Forwarded-For X-Forwarded-Host X-Forwarded-Proto
`
  .trim()
  .split(/\s+/);
