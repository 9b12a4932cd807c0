import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Member } from '../../api/status.ts';
import { suggestJoinCommand } from './join-command.ts';

const OPEN = { hasTls: false, hasPassword: false };

function flagsFor(
  host: string,
  ports: Readonly<Record<string, number>>,
  protection = OPEN,
  dataCenter = 'dc1',
): string {
  const members = Object.entries(ports).map(([name, port]) => ({
    name,
    dataCenter,
    isAlive: true,
    clientAddress: `${host}:${port}`,
    httpAddress: `${host}:${port + 1_000}`,
    peerAddress: `${host}:${port + 2_000}`,
  }));
  return suggestJoinCommand(members as Member[], protection).command.replace(
    'npx kvorum start ',
    '',
  );
}

test('a node joins a cluster on loopback from a free port of the same machine', () => {
  equal(
    flagsFor('127.0.0.1', { n1: 7001, n2: 7002, n3: 7003 }),
    '--node-id n4 --listen 127.0.0.1:7004 --join 127.0.0.1:7001,127.0.0.1:7002',
  );
  equal(
    flagsFor('[::1]', { n1: 7011, 'n1~2': 7021 }),
    '--node-id n2 --listen [::1]:7002 --processes 2 --join [::1]:7011',
  );
});

test('another machine uses the same port', () => {
  equal(
    flagsFor('a.test', { n2: 6379 }),
    '--node-id n3 --listen HOST:6379 --join a.test:6379 --insecure-no-auth',
  );
});

test('a node of a secure cluster gets the files that it needs', () => {
  const withPassword = { hasTls: false, hasPassword: true };
  equal(
    flagsFor('a.test', { n1: 7001 }, withPassword),
    '--node-id n2 --listen HOST:7001 --join a.test:7001 --password-file password ' +
      '--cluster-secret-file cluster.secret',
  );
  equal(
    flagsFor('127.0.0.1', { n1: 7001 }, withPassword),
    '--node-id n2 --listen 127.0.0.1:7002 --join 127.0.0.1:7001 --password-file password',
  );
  equal(
    flagsFor('a.test', { n1: 7001 }, { hasTls: true, hasPassword: true }),
    'npx kvorum init --add HOST:7001 --out cluster',
  );
});

test('a node joins in the data center of the first live machine', () => {
  equal(
    flagsFor('127.0.0.1', { n1: 7001 }, OPEN, 'east'),
    '--node-id n2 --listen 127.0.0.1:7002 --dc east --join 127.0.0.1:7001',
  );
  equal(
    flagsFor('a.test', { n1: 7001 }, { hasTls: true, hasPassword: true }, 'east'),
    'npx kvorum init --add HOST:7001@east --out cluster',
  );
});
