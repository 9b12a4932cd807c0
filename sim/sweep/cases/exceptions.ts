// The commands that take linear time although Redis documents constant time. The sweep checks that
// they become no worse. docs/reference/limits.md lists them for users.

import { linear, type SweepCase } from '../sweep-case.ts';
import { USERS } from './server.ts';
import { LIBRARIES, LIBRARY } from './transactions.ts';

const STRING = 'SET @k $bytes';
const HASH = 'HSET @k {%# v}';
const INDEXES = 'each FT.CREATE @index# PREFIX 1 @doc# SCHEMA text TEXT';

export const EXCEPTIONS: readonly SweepCase[] = [
  // SET needs no leader, so it stores one object. The new key may have other replicas.
  ...linear('bytes', `${STRING} | RENAME @k @to => OK`),
  // The pages of a collection are stored in its slot and keyspace, which other nodes may own.
  ...linear(
    'elements',
    `${HASH} | RENAME @k @to => OK`,
    `${HASH} | RENAMENX @k @to => 1`,
    `${HASH} | MOVE @k 1 => 1`,
  ),
  // A pattern counts once, even if it has subscribers on several nodes.
  ...linear('patterns', 'other PSUBSCRIBE {@c#_*} | PUBSUB NUMPAT => $n'),
  // These commands add up figures of all connections.
  ...linear('clients', 'clients PING | INFO => …', 'clients PING | MEMORY STATS => …'),
  // Users, function libraries and indexes are part of the topology, which is decided as a whole.
  ...linear(
    'definitions',
    `${USERS} | ACL SETUSER @u on => OK`,
    `${LIBRARIES} | ${LIBRARY} => @library`,
    `${LIBRARIES} | FUNCTION DELETE @library1 => OK`,
    `${LIBRARIES} | FUNCTION STATS => $n`,
    `${INDEXES} | FT.CREATE @index PREFIX 1 @doc SCHEMA text TEXT => OK`,
    `${INDEXES} | FT.ALTER @index1 SCHEMA ADD tag TAG => OK`,
    `${INDEXES} | FT.ALIASADD @alias @index1 => OK`,
    `${INDEXES} | FT.DROPINDEX @index1 => OK`,
  ),
];
