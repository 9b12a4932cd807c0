// Decides which keyspaces a restore defines and writes, and checks that it may do so. Nothing here
// changes the cluster, so a refused restore has no effect. Keyspaces are matched by name.

import { printable } from '../../../base/byte-text.ts';
import { badOption, KvorumError } from '../../../base/errors.ts';
import { parseClientGlob } from '../../../base/glob.ts';
import type { RestoreExtent } from '../../../cluster/keyspace/restore/restorer.ts';
import { countValues } from '../../../cluster/keyspace/slot-reads/part-contents.ts';
import { isPage } from '../../../cluster/node/backup-format.ts';
import { coversKey, parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { Definitions, SavedIndex } from '../../../server/api/maintenance.ts';
import type { Manifest, SavedKeyspace } from '../backup/backup-directory.ts';
import type { BackupStore } from '../backup/backup-store.ts';
import type { ClusterCopies, ClusterKeyspace } from '../backup/cluster-copies.ts';
import { LayerReader, sortSlots } from '../backup/layer-reader.ts';
import { SavedSlots } from '../backup/saved-slots.ts';
import {
  chooseDefinitions,
  type DefinitionKind,
  inspectTarget,
  type RestoreTarget,
  type UnaskedDefinitions,
} from './definition-choice.ts';
import { listContinued, planRecords, type RestoreRecords } from './interrupted-restore.ts';
import { type KeyspaceStep, planKeyspaces } from './recreate-keyspaces.ts';
import { renameKeyspace } from './restore-beside.ts';
import type { SelectedKeys } from './restore-portions.ts';
import { refuseOldCluster } from './restore-release.ts';
import { refuseUnmergeableKeys } from './unmergeable-keys.ts';

export interface RestoreRequest {
  readonly store: BackupStore;
  readonly manifest: Manifest;
  readonly cluster: ClusterCopies;
  /** Which keys to restore. If undefined, the cluster must have none of the selected keys. */
  readonly extent: RestoreExtent | undefined;
  /** The only keyspace to restore; see findSavedKeyspace(). */
  readonly keyspace?: SavedKeyspace | undefined;
  /** The name or database number of another keyspace that gets the keys. */
  readonly into?: string | undefined;
  /** A glob that selects the keys. Only the missing keyspaces of these keys are defined. */
  readonly match?: string | undefined;
  /** The kinds of definitions that the operator has asked for; see definition-choice.ts. */
  readonly named?: ReadonlySet<DefinitionKind> | undefined;
  /** Whether no keyspace may be defined. */
  readonly isKeysOnly?: boolean | undefined;
  /** Whether a keyspace with the conflict rule `latest` may keep only the newest sibling. */
  readonly mayDropSiblings?: boolean | undefined;
  readonly isDryRun?: boolean | undefined;
}

/** The siblings that a keyspace with the conflict rule `latest` cannot keep. */
export interface DroppedSiblings {
  readonly keys: number;
  readonly values: number;
  /** The first few affected keys, in printable form. */
  readonly examples: readonly string[];
}

interface Selection extends SelectedKeys {
  readonly request: RestoreRequest;
}

/** A restore that has passed all checks. */
export interface RestorePlan extends Selection {
  /** The keyspaces to define before the keys are written. */
  readonly steps: readonly KeyspaceStep[];
  readonly keyspaces: readonly PlannedKeyspace[];
  /** The keyspaces that a restore of everything cannot reset, because the backup lacks them. */
  readonly untouched: readonly string[];
  /** Whether existing keys are accepted because they come from an interrupted restore. */
  readonly isContinuation: boolean;
  readonly records: RestoreRecords;
  /** The indexes of the selected keys, each with the name of its keyspace in the cluster. */
  readonly indexes: readonly SavedIndex[];
  /** The definitions to write after the keys; undefined if the restore has only keys. */
  readonly definitions: Definitions | undefined;
  readonly unasked: UnaskedDefinitions;
}

export interface PlannedKeyspace {
  /** The keyspace of the backup, with the name of its target in the cluster. */
  readonly saved: SavedKeyspace;
  readonly dropped: DroppedSiblings | undefined;
  /** Whether a step defines the keyspace, which therefore has no keys. */
  readonly isNew: boolean;
}

/** Number of keys that a message names. */
export const EXAMPLES = 3;
const EXAMPLE_BYTES_MAX = 80;

/** Finds a keyspace by its name or database number at the time of the backup. Throws BAD_OPTION. */
export function findSavedKeyspace(manifest: Manifest, nameOrNumber: string): SavedKeyspace {
  const all = [...manifest.keyspaces, ...listUnusedKeyspaces(manifest)];
  const found = all.find(({ name, number }) => [name, String(number)].includes(nameOrNumber));
  if (found !== undefined) return found;
  const names = all.map(({ name }) => name).join(', ');
  throw badOption(`the backup has no keyspace "${nameOrNumber}"`, `It has: ${names || 'none'}.`);
}

/**
 * Returns the keyspaces that the backup has read without finding data. A backup without definitions
 * does not tell which keyspaces it has read.
 */
function listUnusedKeyspaces({ definitions, keyspaces }: Manifest): SavedKeyspace[] {
  return (definitions?.keyspaces ?? [])
    .filter(({ name }) => !includesName(keyspaces, name))
    .map(({ number, name, conflictRule }) => ({ number, name, conflictRule, keys: 0, bytes: 0 }));
}

/**
 * Rejects with NO_SUCH_KEYSPACE, with NOT_UPGRADED if the cluster is too old, or with BAD_OPTION
 * if a keyspace has keys, would lose siblings, or cannot store a collection.
 */
export async function planRestore(request: RestoreRequest): Promise<RestorePlan> {
  const { cluster, extent, manifest, match, store } = request;
  const glob = match === undefined ? undefined : parseClientGlob(Buffer.from(match));
  const current = await cluster.keyspaces();
  const files = manifest.files.map(({ name }) => name);
  const selection = { request, glob, slots: await SavedSlots.read(store, files) };
  const state = await inspectTarget(request, current, await listContinued(request));
  const { chosen, steps, skipped = [] } = await chooseKeyspaces(selection, current, state);
  const covering = await chooseIndexes(selection, chosen);
  const indexes = covering.filter(({ keyspace }) => !skipped.includes(keyspace));
  const selected = selectDefinitions(request, indexes);
  const choice = selected && (await chooseDefinitions(request, selected, state));
  const definitions = choice?.wanted;
  const unasked = { ...choice?.unasked, ...(skipped.length > 0 && { keyspaces: skipped }) };
  await refuseOldCluster(cluster, { ...selection, keyspaces: chosen, definitions });
  const planned = steps.map((step) => step.saved);
  const targets = [...planned, ...current];
  const missing = chosen.filter(({ name }) => !includesName(targets, name));
  await refuseMissing(selection, missing);
  const keyspaces: PlannedKeyspace[] = [];
  for (const saved of chosen) {
    const target = targets.find(({ name }) => name === saved.name);
    if (target === undefined) continue;
    const isNarrower = target.conflictRule === 'latest' && saved.conflictRule !== 'latest';
    const dropped = isNarrower ? await countSiblings(selection, saved) : undefined;
    if (dropped !== undefined && !request.mayDropSiblings) throw siblingLossError(saved, dropped);
    const isNew = planned.includes(target);
    if (target.isActiveActive && !isNew) await refuseUnmergeableKeys(selection, saved);
    keyspaces.push({ saved, dropped, isNew });
  }
  const records = await planRecords(
    request,
    keyspaces.map(({ saved }) => saved),
    state.hasKeys,
  );
  const { interrupted } = records;
  const isContinuation = interrupted.length > 0;
  if (extent === undefined) {
    const others = keyspaces.filter(({ saved }) => !interrupted.includes(saved.name));
    await refuseKeys(selection, others);
  }
  const untouched: string[] = [];
  for (const { name } of isReplacingAll(request) ? current : []) {
    if (!includesName(chosen, name) && (await hasObjects(cluster, name))) untouched.push(name);
  }
  const contents = { keyspaces, indexes, definitions, unasked };
  return { ...selection, ...contents, steps, untouched, isContinuation, records };
}

/** A restore of some keys has only their indexes, and the kinds that the operator has named. */
function selectDefinitions(
  request: RestoreRequest,
  indexes: readonly SavedIndex[],
): Definitions | undefined {
  const { into, isKeysOnly, keyspace, manifest, match, named } = request;
  if (isKeysOnly || manifest.definitions === undefined) return undefined;
  const namesOthers = named?.has('users') || named?.has('functions') || named?.has('settings');
  if ((into ?? match) !== undefined && indexes.length === 0 && !namesOthers) return undefined;
  const { users, libraries, settings = {} } = manifest.definitions;
  const isWhole = (into ?? keyspace ?? match) === undefined;
  const has = (kind: DefinitionKind) => isWhole || named?.has(kind);
  const others = {
    users: has('users') ? users : [],
    libraries: has('functions') ? libraries : [],
    settings: has('settings') ? settings : {},
  };
  return indexes.length === 0 ? others : { ...others, indexes: [...indexes] };
}

/** With a pattern, only the indexes that cover a matching key are chosen. */
async function chooseIndexes(
  selection: Selection,
  chosen: readonly SavedKeyspace[],
): Promise<SavedIndex[]> {
  const { into, keyspace: only, manifest, match } = selection.request;
  const { indexes = [], keyspaces = [] } = manifest.definitions ?? {};
  const result: SavedIndex[] = [];
  for (const { name, number } of keyspaces) {
    // With --into, only the number still identifies the keyspace in the backup.
    const target = chosen.find((each) => each.number === number);
    if (target === undefined && (into ?? only) !== undefined) continue;
    let own = indexes.filter(({ keyspace }) => keyspace === name);
    if (match !== undefined) own = await filterCovering(selection, { number }, own);
    result.push(...own.map((index) => ({ ...index, keyspace: target?.name ?? name })));
  }
  return result;
}

async function filterCovering(
  selection: Selection,
  saved: Pick<SavedKeyspace, 'number'>,
  indexes: readonly SavedIndex[],
): Promise<SavedIndex[]> {
  if (indexes.length === 0) return [];
  const unused = new Map(indexes.map((index) => [index, parseRecordedDefinition(index.words)]));
  for await (const items of readSelectedKeys(selection, saved)) {
    const live = items.filter((item) => countValues(item, Date.now()) > 0);
    const keys = live.map(({ key }) => key.toString('latin1'));
    for (const [index, definition] of unused) {
      if (keys.some((key) => coversKey(definition, key))) unused.delete(index);
    }
    if (unused.size === 0) break;
  }
  return indexes.filter((index) => !unused.has(index));
}

/**
 * Returns the keyspaces to restore under their names in the cluster, what to define first, and the
 * missing keyspaces that are skipped, because they may have been dropped on purpose.
 */
async function chooseKeyspaces(
  selection: Selection,
  current: readonly ClusterKeyspace[],
  { isNewCluster }: RestoreTarget,
): Promise<{ chosen: SavedKeyspace[]; steps: readonly KeyspaceStep[]; skipped?: string[] }> {
  const { request } = selection;
  const { into, isKeysOnly, keyspace, manifest, named } = request;
  if (into !== undefined) {
    const { saved, steps } = renameKeyspace(manifest, { from: keyspace, into }, current);
    return { chosen: [saved], steps: isKeysOnly ? [] : steps };
  }
  const steps = isKeysOnly ? [] : await chooseSteps(selection, current);
  if (keyspace !== undefined) return { chosen: [keyspace], steps };
  const unused = isReplacingAll(request) ? listUnusedKeyspaces(manifest) : [];
  const existing = unused.filter(({ name }) => includesName(current, name));
  const chosen = [...manifest.keyspaces, ...existing];
  if (isNewCluster || named?.has('keyspaces')) return { chosen, steps };
  const skipped = steps
    .map(({ saved }) => saved.name)
    .filter((name) => !includesName(current, name));
  return { chosen: chosen.filter(({ name }) => !skipped.includes(name)), steps: [], skipped };
}

async function chooseSteps(selection: Selection, current: readonly ClusterKeyspace[]) {
  const { cluster, keyspace, manifest, match } = selection.request;
  const steps = await planKeyspaces(cluster, manifest.definitions?.keyspaces ?? [], keyspace?.name);
  if (match === undefined) return steps;
  const needed: KeyspaceStep[] = [];
  for (const step of steps) {
    const isMissing = !includesName(current, step.saved.name);
    if (isMissing && (await hasSelectedKey(selection, step.saved))) needed.push(step);
  }
  return needed;
}

function isReplacingAll({ extent, into, keyspace }: RestoreRequest): boolean {
  return extent === 'all' && keyspace === undefined && into === undefined;
}

function includesName(keyspaces: readonly { readonly name: string }[], name: string): boolean {
  return keyspaces.some((each) => each.name === name);
}

/** Rejects with NO_SUCH_KEYSPACE, naming all missing keyspaces that the restore needs. */
async function refuseMissing(selection: Selection, missing: readonly SavedKeyspace[]) {
  const { isKeysOnly, manifest, match } = selection.request;
  const needed: SavedKeyspace[] = [];
  for (const saved of missing) {
    if (match === undefined || (await hasSelectedKey(selection, saved))) needed.push(saved);
  }
  if (needed.length === 0) return;
  const names = needed.map(({ name, keys }) => `"${name}" (${keys} keys)`).join(', ');
  const how =
    isKeysOnly && manifest.definitions !== undefined
      ? 'Restore with --with keyspaces instead of --keys-only, which creates it'
      : 'Create it as in the cluster of the backup (kvorum keyspace create)';
  const fix = `Nothing was changed. ${how}, or restore others with --keyspace.`;
  throw new KvorumError('NO_SUCH_KEYSPACE', `there is no keyspace ${names}`, fix);
}

/** Rejects with BAD_OPTION if the restore would mix saved keys with existing selected keys. */
async function refuseKeys(selection: Selection, keyspaces: readonly PlannedKeyspace[]) {
  const { cluster, match } = selection.request;
  for (const { saved } of keyspaces.filter(({ isNew }) => !isNew)) {
    if (!(await hasObjects(cluster, saved.name))) continue;
    if (await cluster.isEmpty(saved.name, match)) continue;
    if (match !== undefined && !(await hasSelectedKey(selection, saved))) continue;
    throw existingKeysError(saved.name, match);
  }
}

function existingKeysError(name: string, match: string | undefined): KvorumError {
  const keys = match === undefined ? 'keys' : 'matching keys';
  const fix =
    'Nothing was changed. Add --missing to write only absent keys or to continue an ' +
    `interrupted restore, or --replace to revert all ${keys} to the backup, which deletes ` +
    'the keys created since. --dry-run shows the effect of either option.';
  return badOption(`the keyspace "${name}" has ${keys}`, fix);
}

/** Whether the keyspace has keys or tombstones. */
async function hasObjects(cluster: ClusterCopies, name: string): Promise<boolean> {
  return (await cluster.digests(name)).digests.some((byte) => byte !== 0);
}

/** Yields the selected keys of a saved keyspace, in batches. */
async function* readSelectedKeys(
  { glob, request, slots }: Selection,
  { number }: Pick<SavedKeyspace, 'number'>,
) {
  const reader = new LayerReader(request.store, slots.of(number));
  for (const [, layers] of sortSlots(slots.of(number))) {
    for await (const items of reader.readItems(layers)) {
      yield items.filter((item) => !isPage(item) && (glob?.matches(item.key) ?? true));
    }
  }
}

/** Whether the backup has a live value for any key that the restore selects. */
export async function hasAnySelectedKey(plan: RestorePlan): Promise<boolean> {
  for (const { saved } of plan.keyspaces) {
    if (await hasSelectedKey(plan, saved)) return true;
  }
  return false;
}

async function hasSelectedKey(
  selection: Selection,
  saved: Pick<SavedKeyspace, 'number'>,
): Promise<boolean> {
  for await (const items of readSelectedKeys(selection, saved)) {
    if (items.some((item) => countValues(item, Date.now()) > 0)) return true;
  }
  return false;
}

/** Counts the surplus siblings. Returns undefined if no selected key has several values. */
async function countSiblings(
  selection: Selection,
  saved: SavedKeyspace,
): Promise<DroppedSiblings | undefined> {
  const dropped = { keys: 0, values: 0, examples: [] as string[] };
  const nowMs = Date.now();
  for await (const items of readSelectedKeys(selection, saved)) {
    for (const item of items) {
      const surplus = countValues(item, nowMs) - 1;
      if (surplus <= 0) continue;
      dropped.keys += 1;
      dropped.values += surplus;
      if (dropped.keys <= EXAMPLES) dropped.examples.push(formatKey(item.key));
    }
  }
  return dropped.keys === 0 ? undefined : dropped;
}

export function describeDropped({ keys, values, examples }: DroppedSiblings): string {
  const more = keys > examples.length ? ', …' : '';
  return `${values} siblings of ${keys} keys (${examples.join(', ')}${more})`;
}

function siblingLossError(
  { name, conflictRule }: SavedKeyspace,
  dropped: DroppedSiblings,
): KvorumError {
  const rules = `has the conflict rule latest, and had ${conflictRule}`;
  const message = `the keyspace "${name}" ${rules}: it would lose ${describeDropped(dropped)}`;
  const fix =
    'Nothing was changed. Give the keyspace its former rule, or keep only the newest value of ' +
    'each key with --drop-siblings.';
  return badOption(message, fix);
}

export function formatKey(key: Buffer): string {
  return printable(key.toString('latin1', 0, EXAMPLE_BYTES_MAX));
}
