/** What the agent and the page's server, its child process, agree on. */

/** The descriptors that the server inherits: weir's installation, the folder with the agent's socket, and the TCP port. */
export const INSTALLATION_FD = 3;
export const SOCKET_FOLDER_FD = 4;
export const LISTENER_FD = 5;
export const SOCKET_NAME = 'api.sock';

/** The headers of a call to the agent, with the token of the browser's cookie and the browser's address. */
export const TOKEN_HEADER = 'weir-token';
export const CLIENT_HEADER = 'weir-client';

/** The server gets these as JSON in its only argument. */
export interface ServerSettings {
  /** The setting `page-url`, which ends with a slash. */
  url: string | undefined;
  /** The setting `page-proxies`. */
  proxies: string[];
}
