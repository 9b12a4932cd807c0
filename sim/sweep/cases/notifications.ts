// The sweep's cases for pub/sub, client-side caching and MONITOR.

import { constant, linear, type SweepCase, upTo } from '../sweep-case.ts';

const TRACKER = 'other HELLO 3; other CLIENT TRACKING ON';
const TRACKERS = 'clients HELLO 3; clients CLIENT TRACKING ON';

export const NOTIFICATION_CASES: readonly SweepCase[] = [
  ...linear(
    'arguments',
    'SUBSCRIBE {@c#} => $n',
    'SSUBSCRIBE {$tag@c#} => $n',
    'SUBSCRIBE {@c#} | UNSUBSCRIBE {@c#} => 0',
    'SSUBSCRIBE {$tag@c#} | SUNSUBSCRIBE {$tag@c#} => 0',
    'other SUBSCRIBE {@c#} | PUBSUB NUMSUB {@c#} => {@c#} 1',
    'other SSUBSCRIBE {$tag@c#} | PUBSUB SHARDNUMSUB {$tag@c#} => 1',
    'other SUBSCRIBE {@c#} | PUBSUB CHANNELS @* => {@c#}',
    'other SSUBSCRIBE {$tag@c#} | PUBSUB SHARDCHANNELS => {$tag@c#}',
    'other SUBSCRIBE {@c#} | close; PUBLISH @c1 %1 => 0',
  ),
  ...linear(
    'patterns',
    'PSUBSCRIBE {@c#_*} => $n',
    'each PSUBSCRIBE @c#_* => $n',
    'PSUBSCRIBE {@c#_*} | PUNSUBSCRIBE {@c#_*} => 0',
    'PSUBSCRIBE {@c#_*} | each PUNSUBSCRIBE @c#_* => 0',
    'other PSUBSCRIBE {@c#_*} | PUBLISH @c1_ %1 => 1 %1',
    'other PSUBSCRIBE {@[c#]} | PUBLISH @c %1 => $n %1',
  ),
  ...constant(
    'patterns',
    'other PSUBSCRIBE {@c#_*} | PSUBSCRIBE @other* => 1',
    'other PSUBSCRIBE {@c#_*} | INCR @k => 1',
  ),
  ...upTo(
    1_000,
    linear(
      'patterns',
      'HELLO 3 | CLIENT TRACKING ON BCAST {PREFIX @k#_} => OK',
      'HELLO 3; CLIENT TRACKING ON BCAST {PREFIX @k#_} | CLIENT TRACKINGINFO => {@k#_}',
      `${TRACKER} BCAST {PREFIX @k#_} | SET @k1_ v => invalidate @k1_`,
    ),
  ),
  ...linear(
    'subscribers',
    'clients SUBSCRIBE @c; PUBLISH @c %1 => $n %1',
    'clients SSUBSCRIBE @c; SPUBLISH @c %1 => $n %1',
    'clients PSUBSCRIBE @c*; PUBLISH @c %1 => $n %1',
    'clients SUBSCRIBE @c @c#; close; PUBLISH @c %1 => 0',
    'clients MONITOR; ECHO %1 => %1',
  ),
  ...constant(
    'subscribers',
    'clients SUBSCRIBE @c# | PUBLISH @c1 %1 => 1 %1',
    'clients SSUBSCRIBE @c# | SPUBLISH @c1 %1 => 1 %1',
    'clients SUBSCRIBE @c# | SUBSCRIBE @c => 1',
    'clients SUBSCRIBE @c | PUBSUB NUMSUB @c => $n',
    `clients SUBSCRIBE @c# | EVAL "return redis.call('PUBLISH', '@c1', '%1')" 1 @k => %1`,
  ),
  ...linear(
    'watchers',
    `${TRACKERS}; clients GET @k; SET @k v => invalidate @k`,
    `${TRACKERS} BCAST PREFIX @k; SET @k v => invalidate @k`,
    `${TRACKERS} BCAST PREFIX @k#_; SET @k1_ v => invalidate @k1_`,
    `${TRACKERS}; clients GET @k# | close; SET @k1 v => OK`,
  ),
  ...constant('watchers', `${TRACKERS}; clients GET @k# | SET @k1 v => invalidate @k1`),
  ...linear(
    'keys',
    `${TRACKER} | other MGET {@k#}; MSET {@k# v} => {@k#}`,
    `${TRACKER} BCAST PREFIX @ | MSET {@k# v} => {@k#}`,
  ),
  ...linear('bytes', 'other SUBSCRIBE @c | PUBLISH @c $bytes => $bytes'),
  ...linear('key bytes', 'other PSUBSCRIBE @$bytes* | PUBLISH @$bytes %1 => %1'),
  ...linear(
    'commands',
    'each SUBSCRIBE @c# => $n',
    'other SUBSCRIBE @c | each PUBLISH @c %# => {%#}',
    'HELLO 3; CLIENT TRACKING ON OPTIN | each CLIENT CACHING YES => OK',
  ),
];
