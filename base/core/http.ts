/**
 * The module node:http. An import of it would also load the web client of Node 26, which takes 70 ms and 16 MB of memory.
 */
export const http = process.getBuiltinModule('node:http');
