// Encodes and verifies the JSON text of a manifest. Its field `sha256` covers all other fields, but
// not the white space between them. Later formats must keep that rule, by which a reader tells a
// newer format from a changed digit.
//
// Manifests of releases up to 0.2.0 have no such checksum. Their fields are compared with each
// other here, and with the data files in check-backup.ts.

import { hash } from 'node:crypto';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import { formatRelease, OWN_RELEASE } from '../../../base/release.ts';
import {
  FORMAT,
  hashDefinitions,
  isDataFile,
  type Manifest,
  numberOf,
  timeOf,
} from './backup-directory.ts';
import { corruptionError } from './backup-store.ts';

/** The clock of a node or of the backup may be off by a time zone, but hardly by a day. */
const CLOCK_ERROR_MS_MAX = 20 * 3_600_000;

type Check = (value: unknown) => boolean;
type Fields = Readonly<Record<string, Check>>;

const isText: Check = (value) => typeof value === 'string';
const isCount: Check = (value) => typeof value === 'number' && value >= 0;
const isTime: Check = (value) => typeof value === 'string' && new Date(value).toJSON() === value;

const LEGACY_KEYSPACE: Fields = {
  number: isCount,
  name: isText,
  conflictRule: isText,
  keys: isCount,
  bytes: isCount,
  flushed: allowAbsent(isCount),
  cursor: allowAbsent(isText),
};

const LEGACY_FILE: Fields = {
  name: (value) => typeof value === 'string' && isDataFile(value),
  bytes: isCount,
  sha256: isText,
  etag: allowAbsent(isText),
  checkedAtMs: allowAbsent(isCount),
  run: allowAbsent(isCount),
};

const LEGACY_MANIFEST: Fields = {
  format: (value) => value === 1 || value === 2,
  number: isCount,
  clusterId: isText,
  clusterUuid: allowAbsent(isText),
  release: isText,
  begunAt: isTime,
  snapshotAt: allowAbsent(isTime),
  endedAt: isTime,
  everyMs: allowAbsent(isCount),
  consumer: allowAbsent((value) => hasFields(value, { name: isText, id: isCount })),
  keyspaces: (value) => isListOf(value, LEGACY_KEYSPACE),
  files: (value) => isListOf(value, LEGACY_FILE),
  definitions: allowAbsent(isRecord),
  definitionsSha256: allowAbsent(isText),
};

export function addChecksum(manifest: Manifest): Manifest {
  return { ...manifest, sha256: hashFields(manifest) };
}

export function encodeManifest(manifest: Manifest): string {
  return `${JSON.stringify(manifest, undefined, 2)}\n`;
}

/** Throws CORRUPTION or NEWER_FORMAT. */
export function parseManifest(name: string, text: string): Manifest {
  let manifest: Manifest;
  try {
    manifest = JSON.parse(text);
  } catch (error) {
    // The parser quotes the text, which has password hashes.
    const [position = ''] = / at position \d+/.exec(messageOf(error)) ?? [];
    throw corruptionError(name, `it is not valid JSON${position}`);
  }
  const fault = findFault(manifest, numberOf(name));
  if (fault !== undefined) throw corruptionError(name, fault);
  const { format, neededRelease = OWN_RELEASE } = manifest;
  if (format <= FORMAT && neededRelease <= OWN_RELEASE) return manifest;
  const message =
    format > FORMAT
      ? `${name} has format ${format}, and this release reads up to ${FORMAT}`
      : `${name} needs release ${formatRelease(neededRelease)}`;
  throw new KvorumError('NEWER_FORMAT', message, 'Use the release that wrote it, or a later one.');
}

function hashFields(manifest: Manifest): string {
  return hash('sha256', JSON.stringify({ ...manifest, sha256: undefined }));
}

function findFault(manifest: Manifest, number: number): string | undefined {
  if (typeof manifest?.format !== 'number') return 'it is not a manifest';
  if (manifest.number !== number) return `it is not the manifest of backup ${number}`;
  if (manifest.sha256 !== undefined) {
    return manifest.sha256 === hashFields(manifest) ? undefined : 'it fails its checksum';
  }
  const field = findBadField({ ...manifest }, LEGACY_MANIFEST);
  if (field !== undefined) return `its field ${JSON.stringify(field)} is missing or invalid`;
  return findContradiction(manifest) ?? compareKeyspaces(manifest);
}

function findContradiction(manifest: Manifest): string | undefined {
  const { begunAt, definitions, definitionsSha256, endedAt, files, number } = manifest;
  if ((definitions && hashDefinitions(definitions)) !== definitionsSha256) {
    return 'its users, functions and keyspaces fail their checksum';
  }
  const atMs = timeOf(manifest);
  if (Math.max(Date.parse(begunAt) - atMs, atMs - Date.parse(endedAt)) > CLOCK_ERROR_MS_MAX) {
    return 'its times contradict each other';
  }
  const runs = files.map(({ run = 0 }) => run);
  const isOrdered = runs.every((run, index) => run <= (runs[index + 1] ?? number));
  return isOrdered ? undefined : 'its files are out of order';
}

function compareKeyspaces({ definitions, keyspaces }: Manifest): string | undefined {
  // Without definitions, this finds only a name or number that occurs twice.
  const known = definitions?.keyspaces ?? keyspaces;
  const wrong = keyspaces.find(({ conflictRule, name, number }) => {
    const same = known.find((each) => each.number === number || each.name === name);
    return same?.number !== number || same.name !== name || same.conflictRule !== conflictRule;
  });
  return wrong && `it contradicts itself about the keyspace ${JSON.stringify(wrong.name)}`;
}

/** An unknown field counts too, because it may be an optional field with a damaged name. */
function findBadField(value: Record<string, unknown>, fields: Fields): string | undefined {
  return Object.keys({ ...fields, ...value }).find((name) => {
    return !Object.hasOwn(fields, name) || !fields[name]?.(value[name]);
  });
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

function hasFields(value: unknown, fields: Fields): boolean {
  return isRecord(value) && findBadField(value, fields) === undefined;
}

function isListOf(value: unknown, fields: Fields): boolean {
  return Array.isArray(value) && value.every((each) => hasFields(each, fields));
}

function allowAbsent(check: Check): Check {
  return (value) => value === undefined || check(value);
}
