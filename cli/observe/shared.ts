/** The code that the command shares with the agent. */
// oxlint-disable-next-line no-restricted-imports -- the index would load the kernel's modules
export * from '../../observe/query/command.ts';
