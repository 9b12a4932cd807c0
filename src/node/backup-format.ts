// What the command line needs to know about the contents of a backup.

export { readChunk } from '../protocol/collection-chunks.ts';
export { isPage } from '../protocol/page-keys.ts';
export { addCounts, countSavedKeys } from '../replication/scan/restore-counts.ts';
export { hasPages, prepareForRestore } from '../replication/scan/saved-collections.ts';
export {
  decodeItems,
  filterItems,
  type ItemStream,
  mergeItems,
  packItems,
} from '../replication/scan/slot-items.ts';
export {
  joinDigest,
  NO_DIGEST,
  splitDigest,
  UNKNOWN_DIGEST,
} from '../replication/scan/slot-part.ts';
export {
  BACKUP_CURSOR,
  BACKUP_PAGE,
  BACKUP_PAGE_REQUEST,
  type BackupCursor,
  type BackupPage,
  type BackupPageRequest,
  KEYSPACE_OUTLINE,
  type KeyspaceOutline,
  NO_CURSOR,
  nameSource,
} from '../replication/snapshot/backup-messages.ts';
