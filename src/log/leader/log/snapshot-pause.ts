// Whether a snapshot has paused the leaders of this node. The consistency of its cut depends on the
// pause: the leaders execute no commands, and only end their open intents (locking/draining.ts).

export interface SnapshotPause {
  isActive: boolean;
}
