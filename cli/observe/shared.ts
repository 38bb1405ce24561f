/** The code that the command shares with the agent. */
// past the index: the index would load the kernel's modules
export * from '../../observe/query/command.ts';
