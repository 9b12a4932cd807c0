import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import type { KeyspaceNumber, NodeId, Slot } from '../../../base/ids.ts';
import { LOAD_STEP } from '../../../cluster/keyspace/bulk-load/load-steps.ts';
import { LOAD_PIECE } from '../../../cluster/keyspace/bulk-load/step-payloads.ts';
import { IS_EMPTY } from '../../../cluster/node/control/decisions/empty-cluster.ts';
import { IS_DRAINED } from '../../../cluster/node/control/keyspaces/database-swapper.ts';
import { SURVEY_KEYSPACES } from '../../../cluster/node/control/keyspaces/keyspace-survey.ts';
import { ADVICE_CALLS } from '../../../cluster/node/control/keyspaces/load-advice.ts';
import { SURVEY_DISKS } from '../../../cluster/node/control/members/disk-survey.ts';
import { REPORT_TRANSFER } from '../../../cluster/node/control/members/transfer-survey.ts';
import { EXCHANGE_SCALING } from '../../../cluster/node/control/scaling/scale-exchange.ts';
import { MEASURE_READ_LAG } from '../../../cluster/node/data-centers/read-lag-call.ts';
import { REPORT_PENDING_SLOTS } from '../../../cluster/node/intent-upgrade.ts';
import { BUILD_INDEX } from '../../../cluster/node/search/index-survey.ts';
import { IS_ALIVE, ServerLink } from '../../../cluster/node/server-link.ts';
import { MACHINE_CALL } from '../../../redis/services/machine/machine.ts';
import { MONITOR_CALL } from '../../../redis/services/machine/monitor-relay.ts';
import { FETCH_PART } from '../../../redis/services/oversized-messages.ts';
import {
  CONFIRM,
  DELIVER,
  FETCH_ANNOUNCEMENT,
} from '../../../redis/services/pubsub/delivery-calls.ts';
import { RELAY } from '../../../redis/services/pubsub/detours.ts';
import {
  COUNT_SUBSCRIBERS,
  LIST_SUBSCRIPTIONS,
} from '../../../redis/services/pubsub/server-requests.ts';
import {
  ACQUIRE,
  COUNT,
  RELEASE,
  REVOKE,
} from '../../../redis/services/pubsub/subscription-leases.ts';
import {
  FIND_SCRIPTS,
  FORGET_SCRIPTS,
  KILL_SCRIPTS,
  LOAD_SCRIPT,
  LOAD_USER_SCRIPT,
} from '../../../redis/services/script-requests.ts';
import { EXCHANGE_REPORTS } from '../../../redis/services/sentinel/sentinel-report.ts';
import { EXCHANGE_SETTINGS } from '../../../redis/services/settings/shared-settings.ts';
import { REDIRECT_CALL } from '../../../redis/services/tracking/tracking-redirects.ts';
import { REPORT_WRITES, WATCH_WRITES } from '../../../redis/services/tracking/write-notifier.ts';
import { HAS_REVOKED } from '../../../redis/sessions/blocked-clients.ts';
import { REPORT_CALL } from '../../../server/reports/reporter.ts';
import {
  KILL_CLIENTS,
  LIST_CLIENTS,
  UNBLOCK_CLIENT,
} from '../../../server/resp/commands/client-requests.ts';
import { USE_CURSOR } from '../../../server/resp/commands/search/cursor-requests.ts';
import { USER_FILES_CALL } from '../../../tools/daemon/user-files.ts';
import { CALL_KINDS, type CallName, type PeerCall } from './peer-call.ts';

const a = Buffer.from('a');
const b = Buffer.from('b');
const keyspace = 200 as KeyspaceNumber;
const report = {
  sender: 'a' as NodeId,
  isReady: true,
  failoverEpoch: 300,
  ports: { shared: undefined, sentinel: 301, replica: 5 },
  names: ['b'],
};

/** Each word is hexadecimal, or else JSON text. */
function parseBytes(words: string): Buffer {
  const parse = (word: string) => Buffer.from(word, /^[0-9a-f]+$/.test(word) ? 'hex' : 'utf8');
  return Buffer.concat(words.split(' ').map(parse));
}

function sample<Request, Response>(
  call: PeerCall<Request, Response>,
  [request, requestWords]: [NoInfer<Request>, string],
  [response, responseWords]: [NoInfer<Response>, string],
) {
  return {
    call: call as PeerCall<unknown, unknown>,
    request,
    requestBytes: parseBytes(requestWords),
    response,
    responseBytes: parseBytes(responseWords),
  };
}

/** Release 0.4.0 sends and expects these bytes for the calls that it has. */
const SAMPLES = {
  'count-subscribers': sample(
    COUNT_SUBSCRIBERS,
    [{ scope: 'channels', names: [a, b] }, '01 00 02 0161 0162'],
    [[0, 300], '00 ac02'],
  ),
  'list-subscriptions': sample(
    LIST_SUBSCRIPTIONS,
    ['patterns', '02 01'],
    [Buffer.of(1, 1, 0x61), '01 0161'],
  ),
  'watch-writes': sample(
    WATCH_WRITES,
    [{ watcher: 2, wantsExpiry: true }, '05 00000002 01'],
    [{ run: 7, messages: 300 }, '00000007 ac02'],
  ),
  'report-writes': sample(
    REPORT_WRITES,
    [{ sender: 2, run: 7, message: 300, changes: a }, '06 00000002 00000007 ac02 61'],
    [null, ''],
  ),
  'exchange-settings': sample(
    EXCHANGE_SETTINGS,
    [[{ name: 'a', value: '\xff', timeMs: 300 }], '07 0161 01ff ac02'],
    [[{ name: 'b', value: '', timeMs: 1 }], '0162 00 01'],
  ),
  'kill-clients': sample(KILL_CLIENTS, [[a, b], '09 0161 0162'], [300, 'ac02']),
  'unblock-client': sample(UNBLOCK_CLIENT, [{ id: 300, how: 'error' }, '0a ac02 01'], [1, '01']),
  'has-revoked-commands': sample(HAS_REVOKED, [null, '0b'], [true, '01']),
  'list-clients': sample(LIST_CLIENTS, [[a, b], '0c 0161 0162'], [a, '61']),
  'find-scripts': sample(
    FIND_SCRIPTS,
    [['a', 'b'], '10 0161 0162'],
    [[Buffer.alloc(0), b], '00 0162'],
  ),
  'forget-scripts': sample(FORGET_SCRIPTS, [null, '11'], [null, '']),
  'kill-scripts': sample(KILL_SCRIPTS, [null, '12'], [false, '00']),
  'load-script': sample(LOAD_SCRIPT, [a, '14 0161'], [null, '']),
  'load-user-script': sample(
    LOAD_USER_SCRIPT,
    [{ text: a, user: 'b' }, '96 0161 0162'],
    [null, ''],
  ),
  'fetch-message-part': sample(FETCH_PART, [{ id: 300, offset: 301 }, '15 ac02 ad02'], [a, '61']),
  'acquire-lease': sample(
    ACQUIRE,
    [{ node: 2, run: 7, knownVersion: 300 }, '16 00000002 00000007 ac02'],
    [{ version: 301, summary: a }, 'ad02 61'],
  ),
  'revoke-lease': sample(REVOKE, [2, '17 00000002'], [null, '']),
  'release-lease': sample(RELEASE, [7, '18 00000007'], [null, '']),
  'count-receivers': sample(
    COUNT,
    [{ scope: 'shardChannels', channel: a }, '19 02 0161'],
    [300, 'ac02'],
  ),
  reports: sample(REPORT_CALL, [['events', true], '1e ["events",true]'], [[], '[]']),
  'exchange-scaling': sample(
    EXCHANGE_SCALING,
    [{ summary: { why: 'a' } }, '29 {"summary":{"why":"a"}}'],
    [{ traffic: [] }, '{"traffic":[]}'],
  ),
  'is-drained': sample(IS_DRAINED, [7, '2a 00000007'], [true, '01']),
  'is-empty': sample(IS_EMPTY, [null, '2d'], [true, '01']),
  'report-pending-slots': sample(
    REPORT_PENDING_SLOTS,
    [{ keyspace, slots: [1, 300] as Slot[] }, '2e c8 0001 012c'],
    [null, ''],
  ),
  'survey-keyspaces': sample(
    SURVEY_KEYSPACES,
    [[keyspace], '30 c8'],
    [
      {
        periodMs: 1,
        counts: [],
        sizes: {},
        slotMapSentAtMs: 2,
        disk: { node: 'n1', dataBytes: 3, freeBytes: 4 },
      },
      '{"periodMs":1,"counts":[],"sizes":{},"slotMapSentAtMs":2,' +
        '"disk":{"node":"n1","dataBytes":3,"freeBytes":4}}',
    ],
  ),
  'survey-disks': sample(
    SURVEY_DISKS,
    [[{ fromSlot: 0 as Slot, toSlot: 9 as Slot }], '60 [{"fromSlot":0,"toSlot":9}]'],
    [
      { node: 'n1', moveBytesPerSecond: 5, spanBytes: { 0: [7] } },
      '{"node":"n1","moveBytesPerSecond":5,"spanBytes":{"0":[7]}}',
    ],
  ),
  'load-piece': sample(
    LOAD_PIECE,
    [{ payload: 300, totalBytes: 2, offset: 1, bytes: a }, '64 ac02 00000002 00000001 61'],
    [true, '01'],
  ),
  'load-step': sample(
    LOAD_STEP,
    [{ id: 1, name: 'drop', argument: 7 }, '65 {"id":1,"name":"drop","argument":7}'],
    [{ result: [1] }, '{"result":[1]}'],
  ),
  'advise-order': sample(ADVICE_CALLS.order, [[0, keyspace], '34 00 c8'], [null, '']),
  'advise-leader': sample(ADVICE_CALLS.leader, [[0, keyspace], '35 00 c8'], [null, '']),
  machine: sample(MACHINE_CALL, [['slowLog', 5], '46 ["slowLog",5]'], [undefined, '']),
  'tracking-redirects': sample(REDIRECT_CALL, [['find', 7], '47 ["find",7]'], [false, 'false']),
  'user-files': sample(
    USER_FILES_CALL,
    [['loadIfEqual', []], '48 ["loadIfEqual",[]]'],
    [true, 'true'],
  ),
  monitors: sample(MONITOR_CALL, [['watch', 2], '49 ["watch",2]'], [true, 'true']),
  'exchange-sentinel-reports': sample(
    EXCHANGE_REPORTS,
    [report, '5a 0161 01 ac02 00 ad02 05 0162'],
    [report, '5a 0161 01 ac02 00 ad02 05 0162'],
  ),
  'is-alive': sample(IS_ALIVE, [300, '5b ac02'], [true, '01']),
  'report-transfer': sample(
    REPORT_TRANSFER,
    [null, '5f'],
    [
      { node: 'a', epoch: 1, keyspaces: {}, bytesLeft: 2, bytesPerSecond: 3 },
      '{"node":"a","epoch":1,"keyspaces":{},"bytesLeft":2,"bytesPerSecond":3}',
    ],
  ),
  'deliver-batch': sample(
    DELIVER,
    [
      {
        sender: 0,
        run: 0,
        number: 300,
        firstKept: 2,
        lostAgeMs: 3,
        droppedTopics: [{ family: 'keys', text: 'b', isPrefix: true }],
        ageMs: 4,
        activeTopics: [{ family: 'channels', text: 'a', isPrefix: false }],
        isLast: false,
        lostTopics: [],
        publications: a,
      },
      '71 00000000 00000000 ac02 02 0103 0102016201 04 0100016100 00 00 61',
    ],
    [{ isAccepted: true, counts: [0, 300] }, '01 00 ac02'],
  ),
  'fetch-announcement': sample(
    FETCH_ANNOUNCEMENT,
    [{ sender: 0, run: 0 }, '72 00000000 00000000'],
    [{ topics: [{ family: 'keys', text: 'b', isPrefix: true }], ageMs: 300 }, '0102016201 ac02'],
  ),
  'measure-read-lag': sample(
    MEASURE_READ_LAG,
    [{ dataCenter: 'a', down: [300] }, '73 0161 01ac02'],
    [{ lagMs: 300, down: [2] }, '01ac02 0102'],
  ),
  'confirm-messages': sample(
    CONFIRM,
    [{ requester: 0, slotIds: [1, 300] }, '6f 00000000 01 ac02'],
    [{ run: 0, number: 300, isComplete: true }, '00000000 ac02 01'],
  ),
  'relay-call': sample(RELAY, [{ target: 0, call: a }, '70 00000000 61'], [b, '01 62']),
  'use-cursor': sample(
    USE_CURSOR,
    [{ action: 'read', id: 300, user: 'a', database: 1, count: 2 }, '78 00 ac02 0161 01 02'],
    [
      { error: undefined, total: 1, rows: [['a', ['b', null]]], cursorId: 300 },
      '00 01 01 02 010161 02 02 010162 00 01ac02',
    ],
  ),
  'build-index': sample(
    BUILD_INDEX,
    ['a', '7f 0161'],
    [{ isBuilding: false, overflow: 'b' }, '00 010162'],
  ),
} satisfies Record<CallName, unknown>;

test('every call keeps its bytes on the wire', () => {
  for (const [name, each] of Object.entries(SAMPLES)) {
    const { call, request, requestBytes, response, responseBytes } = each;
    equal(call.name, name);
    deepEqual(call.encode(request).bytes, requestBytes, name);
    deepEqual(call.decode(requestBytes), request, name);
    deepEqual(call.encodeResponse(response), responseBytes, name);
    deepEqual(call.decodeResponse(responseBytes), response, name);
  }
  deepEqual(MACHINE_CALL.encodeTopic({ topic: 'state' }).bytes, parseBytes('46 ["state",null]'));
});

test('no two calls have the same number', () => {
  const kinds = Object.values(CALL_KINDS);
  deepEqual([...new Set(kinds)], kinds);
});

test('a second handler for a call fails an assertion', () => {
  const link = new ServerLink();
  link.handle(IS_EMPTY, () => true);
  throws(() => link.handle(IS_EMPTY, () => false), /the call is-empty has only one handler/);
  deepEqual(link.respond(IS_EMPTY.encode(null).bytes), Buffer.of(1));
});

test('a call without a handler is refused', () => {
  for (const request of [IS_EMPTY.encode(null).bytes, Buffer.of(255), Buffer.alloc(0)]) {
    throws(() => new ServerLink().respond(request), { code: 'BAD_BYTES' });
  }
});

test('a response outlives the buffer of its frame', () => {
  const frame = Buffer.from('a');
  const part = FETCH_PART.decodeResponse(frame);
  frame.fill(0);
  deepEqual(part, a);
});

test('a damaged request is refused, and a damaged response counts as missing', async () => {
  equal(WATCH_WRITES.decodeResponse(Buffer.of(0)), undefined);
  for (const { call, requestBytes, responseBytes } of Object.values(SAMPLES)) {
    const property = fc.property(mutants([requestBytes, responseBytes]), (bytes) => {
      readOrExpectedError(() => call.decode(bytes), ['BAD_BYTES']);
      call.decodeResponse(bytes);
    });
    await fc.assert(property, casesOf(100));
  }
});
