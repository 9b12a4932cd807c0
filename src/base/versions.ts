// The versions that the server reports to clients.

/**
 * Clients enable features by this version: keyv uses PXAT from 6.2, node-redis SETINFO from 7.2.
 */
export const REDIS_VERSION = '7.4.0';
/** The Kvorum version. It must equal the version in package.json; a test compares them. */
export const KVORUM_VERSION = '0.7.0';
