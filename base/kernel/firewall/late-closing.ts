/**
 * Keeps weir's agent from blocking after it has deleted a large set of nf_tables, such as an address list of the host
 * firewall. The kernel frees a deleted set in the background, but closing any netfilter socket waits for that: a fifth
 * of a second for 250,000 ranges, during which the agent's only thread would stand still. So code closes these sockets
 * with `closeSoon`, which leaves them open for a while after such a deletion.
 */
const FREEING_MS = 2_000;

interface Socket {
  close(): void;
}

let postponed: { sockets: Socket[]; timer: NodeJS.Timeout } | undefined;

/** Makes `closeSoon` delay the closing until two seconds from now. Call it before a large set is deleted. */
export function postponeClosing(): void {
  clearTimeout(postponed?.timer);
  const sockets = postponed?.sockets ?? [];
  const timer = setTimeout(() => {
    postponed = undefined;
    for (const socket of sockets) socket.close();
  }, FREEING_MS).unref();
  postponed = { sockets, timer };
}

export function isClosingPostponed(): boolean {
  return postponed !== undefined;
}

/** Closes the socket now, or at the end of the delay that `postponeClosing` has started. */
export function closeSoon(socket: Socket): void {
  if (postponed === undefined) socket.close();
  else postponed.sockets.push(socket);
}
