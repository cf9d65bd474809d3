/**
 * The packages of the HTTP server. They are imported only here, so that the build can put them into a file of
 * their own (bin/bundle.js), which only `aurora api` and `aurora gateway --sql-port` read.
 */
export { default as rateLimit } from '@fastify/rate-limit';
export { default as swagger } from '@fastify/swagger';
export { default as fastify } from 'fastify';
export { Type } from 'typebox';
