// No reader of a text file quotes a secret, also if the file is damaged or meant for another
// option.

import { doesNotMatch, ok } from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { inspect } from 'node:util';
import { foundInJson } from '../../../test/support/transfer/test-found.ts';
import { readSecrets } from '../../base/host/network/cluster-secrets.ts';
import { readCredentials } from '../../base/host/network/tls-files.ts';
import { Passwords } from '../../redis/auth/passwords.ts';
import { readCursorFile } from '../admin/entries/cursor-file.ts';
import { loadAwsProfile } from '../admin/s3/aws-profile.ts';
import { throwIfAny } from './config-errors.ts';
import { readConfigFile } from './config-file.ts';
import { readConfiguredUsers } from './configured-users.ts';
import { readSavedUsers, SAVED_USERS_NAME } from './saved-users.ts';
import { readPasswordFile } from './user-sources.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvorum-secrets-'));
after(() => rmSync(directory, { recursive: true }));
const path = join(directory, SAVED_USERS_NAME);

/** Every secret in these files contains "sesame". */
const TEXTS = [
  'sesame',
  'Grün-sesame',
  'sesame sesame\nsesame',
  'KVORUM_PASSWORD=sesame',
  'port 6379\nrequirepass sesame',
  'password = sesame',
  'scale-webhook = https://scaler.example.org/sesame',
  'scale-webhook = "https://scaler.example.org/sesame"\nlisten =',
  'user app on sesame',
  'user app on >open sesame ~* +get',
  'user app on >open -sesame ~* +get',
  'user app on #sesame',
  'user app on <sesame',
  'user app on (+get >sesame)',
  'user app on (>sesame',
  'user >sesame\nuser >sesame',
  'user app on >Grün-sesame ~* +get',
  '[default]\naws_secret_access_key sesame',
  '{"token":sesame}',
  '{"format":1,"users":[{"name":"app","rules":"#sesame"}]}',
  '-----BEGIN PRIVATE KEY-----\nsesame\n-----END PRIVATE KEY-----',
];
const ENCODINGS = ['utf8', 'latin1', 'utf16le'] as const;

const file = { path, from: 'the option' };
const noPasswords = { password: undefined, passwordFile: undefined };
const READERS: Readonly<Record<string, (bytes: Buffer) => unknown>> = {
  'a configuration': () => throwIfAny(readConfigFile(path).faults),
  'a password': () => readPasswordFile(path),
  'ACL rules': () => readConfiguredUsers({ aclFile: path, ...noPasswords }, new Passwords()),
  'saved users': () => readSavedUsers(directory),
  'cluster secrets': () => readSecrets(file, undefined),
  'a certificate': () => readCredentials({ cert: file, key: file, ca: undefined }, Date.now()),
  'AWS credentials': () => loadAwsProfile({ AWS_SHARED_CREDENTIALS_FILE: path, HOME: directory }),
  'a cursor': () => readCursorFile(path),
  'entries to import': (bytes) => foundInJson([bytes]),
};

for (const [name, read] of Object.entries(READERS)) {
  test(`the reader of ${name} quotes no secret`, async () => {
    let errorCount = 0;
    for (const text of TEXTS) {
      for (const encoding of ENCODINGS) {
        const bytes = Buffer.from(`${text}\n`, encoding);
        writeFileSync(path, bytes);
        await Promise.try(read, bytes).catch((error) => {
          errorCount += 1;
          // This covers the message, the fix and all causes.
          doesNotMatch(inspect(error, { depth: null }), /s\W*e\W*s\W*a\W*m\W*e/, text);
        });
      }
    }
    ok(errorCount > 0);
  });
}
