// The limit for the definitions that all nodes share: users, function libraries and search indexes.

/** The total size of the definitions of one kind. It is small, because every topology has them. */
export const DEFINITIONS_BYTES_MAX = 256 * 1024;
