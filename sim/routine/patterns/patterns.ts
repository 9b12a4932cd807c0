// The table of client patterns. All of them run together, through every event of a routine run.

import { playDocument } from './documents.ts';
import { playFeatureFlags } from './feature-flags.ts';
import { playLock } from './locks.ts';
import { playMessages } from './messages.ts';
import type { Pattern } from './pattern.ts';
import { playQueue } from './queues.ts';
import { playRateLimiter } from './rate-limiters.ts';
import { playSearch } from './searches.ts';
import { playSession } from './sessions.ts';
import { playHalfClosedPipeline, playWritesWithoutReplies } from './unattended-writes.ts';

export const PATTERNS: Readonly<Record<string, Pattern>> = {
  session: { everyMs: 150, play: playSession },
  limiter: { everyMs: 800, play: playRateLimiter },
  lock: { everyMs: 500, play: playLock },
  queue: { everyMs: 1_500, play: playQueue },
  flags: { everyMs: 1_000, play: playFeatureFlags },
  document: { everyMs: 1_500, play: playDocument },
  messages: { everyMs: 500, play: playMessages },
  search: { everyMs: 1_000, play: playSearch },
  'half-closed': { everyMs: 1_000, play: playHalfClosedPipeline },
  'reply-off': { everyMs: 1_000, play: playWritesWithoutReplies },
};
