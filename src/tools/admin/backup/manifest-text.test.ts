// Tests the verification of manifests on the backups that release 0.2.0 wrote.

import { deepEqual, equal, fail, match, notEqual, rejects, throws } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import * as fc from 'fast-check';
import { expectCode, mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { selectBackup } from '../restore/select-backup.ts';
import { type Manifest, timeOf } from './backup-directory.ts';
import { checkFiles } from './check-backup.ts';
import { DirectoryStore } from './directory-store.ts';
import { addChecksum, encodeManifest, parseManifest } from './manifest-text.ts';

const ARCHIVE = join(import.meta.dirname, '../../../../test/releases/2855d45d-backup.tar.xz');
const NAME = 'backup-0007.json';

function unpack(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-manifests-'));
  t.after(() => rmSync(directory, { recursive: true }));
  execFileSync('tar', ['-xJf', ARCHIVE, '-C', directory]);
  const store = new DirectoryStore(join(directory, 'backup'));
  return { store, text: readFileSync(join(store.location, NAME), 'utf8') };
}

test('the full, incremental and compacted backups of 2855d45d are intact', async (t) => {
  const { store } = unpack(t);
  for (const backup of '1234567') {
    await checkFiles(store, await selectBackup(store, { backup }, fail));
  }
});

test('a manifest without a checksum is compared with itself and with its files', async (t) => {
  const { store, text } = unpack(t);
  const changes: [string | RegExp, string][] = [
    ['"format": 2', '"format": 3'],
    ['"number": 7', '"number": 6'],
    ['"number": 9', '"number": 4'],
    ['"name": "7"', '"name": "6"'],
    ['"keys": 103', '"keys": 102'],
    ['"bytes": 3047', '"bytes": 3046'],
    ['"conflictRule": "siblings"', '"conflictRule": "latest"'],
    ['"snapshotAt": "2026', '"snapshotAt": "2027'],
    ['"flushed"', '"flushes"'],
    ['"run": 1', '"run": 9'],
    ['"n": 3', '"n": 2'],
    ['slots-000008', 'slots-000005'],
    ['slots-000008', '../backup/slots-000008'],
    [/\{\s+"number": 3,[^}]+\},/, ''],
    [/\{\s+"name": "slots-000001[^}]+\},/, ''],
  ];
  for (const [from, to] of changes) {
    const changed = text.replace(from, to);
    notEqual(changed, text, String(from));
    const check = async () => checkFiles(store, parseManifest(NAME, changed));
    await rejects(check, { code: 'CORRUPTION' }, String(from));
  }
});

test('a manifest with a checksum is read unchanged or not at all', async (t) => {
  const { text } = unpack(t);
  const manifest = addChecksum({ ...parseManifest(NAME, text), lastFileNumber: 8 });
  const encoded = encodeManifest(manifest);
  deepEqual(parseManifest(NAME, encoded.replaceAll('\n', '\r\n')), manifest);
  const property = fc.property(mutants([Buffer.from(encoded)]), (bytes) => {
    try {
      deepEqual(parseManifest(NAME, Buffer.from(bytes).toString()), manifest);
    } catch (error) {
      expectCode(error, ['CORRUPTION']);
    }
  });
  await fc.assert(property);
  const newer = addChecksum({ ...manifest, format: 4 as Manifest['format'] });
  throws(() => parseManifest(NAME, encodeManifest(newer)), { code: 'NEWER_FORMAT' });
  const demanding = addChecksum({ ...manifest, format: 3, neededRelease: 99 });
  throws(() => parseManifest(NAME, encodeManifest(demanding)), /needs release 0\.99\.0/);
});

test('without a marker, the loss of the latest manifest causes a warning', async (t) => {
  const { store } = unpack(t);
  rmSync(join(store.location, NAME));
  const warnings: string[] = [];
  equal((await selectBackup(store, {}, (text) => warnings.push(text))).number, 6);
  match(warnings.join(), /has lost its manifest/);
});

test('a damaged manifest of unknown time stops only the choices that may mean it', async (t) => {
  const { store } = unpack(t);
  const [second, third, fourth] = (await Array.fromAsync('234', (backup) => {
    return selectBackup(store, { backup }, fail);
  })) as [Manifest, Manifest, Manifest];
  writeFileSync(join(store.location, 'backup-0004.json'), '');
  for (const choose of [
    (manifest: Manifest) => ({ atMs: timeOf(manifest) + 1 }),
    (manifest: Manifest) => ({ backup: manifest.begunAt }),
  ]) {
    const select = (manifest: Manifest) => selectBackup(store, choose(manifest), () => undefined);
    deepEqual(await select(second), second);
    await rejects(select(fourth), { code: 'CORRUPTION', fix: RegExp(`--backup ${third.number}`) });
  }
});
