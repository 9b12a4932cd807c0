// What the command line needs to know about the contents of a backup.

export { readChunk } from '../../dynamo/protocol/messages/collection-chunks.ts';
export { isPage } from '../../dynamo/protocol/page-keys.ts';
export { addCounts, countOutcome, countSavedKeys } from '../keyspace/restore/restore-counts.ts';
export { hasPages, prepareForRestore } from '../keyspace/restore/saved-collections.ts';
export { isHead, listSavedValues } from '../keyspace/restore/saved-values.ts';
export {
  decodeItems,
  encodeItems,
  filterItems,
  type ItemStream,
  mergeItems,
  packItems,
} from '../keyspace/slot-reads/slot-items.ts';
export {
  joinDigest,
  NO_DIGEST,
  splitDigest,
  UNKNOWN_DIGEST,
} from '../keyspace/slot-reads/slot-part.ts';
export {
  BACKUP_CURSOR,
  BACKUP_PORTION,
  BACKUP_PORTION_REQUEST,
  type BackupCursor,
  type BackupPortion,
  type BackupPortionRequest,
  KEYSPACE_OUTLINE,
  type KeyspaceOutline,
  NO_CURSOR,
  nameSource,
} from '../keyspace/snapshot/backup-messages.ts';
