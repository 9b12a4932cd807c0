// One key: its type, size and expiry, the editor for its type, and its replicas.

import { useEffect, useState } from 'preact/hooks';
import type { SessionResponse } from '../../api/session.ts';
import { bytesOfKey, deleteValue, type KeyName, loadKey } from '../api/key-access.ts';
import { requestJson } from '../api/node-api.ts';
import { runCommand } from '../api/redis.ts';
import { keyAddress } from '../shell/addresses.ts';
import { formatSize } from '../text/formatting.ts';
import {
  empty,
  iconButton,
  notice,
  renderError,
  renderKeyName,
  segmented,
  toolbar,
} from '../ui/components.ts';
import { confirm } from '../ui/dialog.ts';
import { useLoaded } from '../ui/hooks.ts';
import { icon } from '../ui/icons.ts';
import { a, button, type Child, code, div, h2, p, section, span, use } from '../ui/tags.ts';
import { confirmDiscard, discardEdits } from '../ui/unsaved-changes.ts';
import { CollectionEditor, type OpenKey } from './collection-editor.ts';
import { COLLECTIONS } from './collection-types.ts';
import { DocumentEditor } from './document-editor.ts';
import { confirmExpiryRemoval, openExpiryDialog, renderTimeLeft } from './expiry.ts';
import { type KeySummary, loadSummaries, typeBadge } from './key-summary.ts';
import { Replicas } from './replica-table.ts';
import { StreamGroups } from './stream-groups.ts';
import { StringEditor } from './string-editor.ts';

interface KeyPageProps {
  readonly keyspace: string;
  readonly code: string;
  readonly name: KeyName;
  readonly onSummary: (summary: KeySummary) => void;
  readonly onDeleted: () => void;
}

/** Loads what the user may do with the key, its summary, and its values if it is a string. */
async function loadState(keyspace: string, keyCode: string, name: KeyName) {
  const query = new URLSearchParams({ keyspace, key: keyCode });
  const commands = new Set((await requestJson<SessionResponse>(`/v1/session?${query}`)).commands);
  const may = (command: string) => commands.has(command);
  const [[known], loaded] = await Promise.all([
    loadSummaries(keyspace, [name], may),
    may('kv.get') ? loadKey(keyspace, keyCode) : undefined,
  ]);
  const stringType = loaded && (loaded.values.length > 0 ? 'string' : 'none');
  const type =
    loaded?.collectionType === undefined
      ? (stringType ?? known?.type)
      : (known?.type ?? loaded.collectionType);
  return { may, loaded, summary: { ...(known as KeySummary), type } };
}

export function KeyPage({
  keyspace,
  code: keyCode,
  name,
  onSummary,
  onDeleted,
}: KeyPageProps): Child {
  const { data, error, reload, refresh } = useLoaded(() => loadState(keyspace, keyCode, name), []);
  useEffect(() => data && onSummary(data.summary), [data]);
  const back = a({ class: 'back', href: keyAddress(keyspace) }, icon('back'), 'All keys');
  if (data === undefined)
    return section(
      { class: 'card key' },
      back,
      renderError(error) ?? p({ class: 'loading' }, 'Loading…'),
    );
  const { may, loaded, summary } = data;
  const { type } = summary;
  const open: OpenKey = {
    keyspace,
    keyBytes: bytesOfKey(name),
    may,
    version: data,
    reload,
    refresh,
  };
  const exists = type !== undefined && type !== 'none';
  const remove = () => {
    const text = [code(renderKeyName(name)), ' will be deleted on all nodes.'];
    confirm({ title: 'Delete this key?', text, submitText: 'Delete' }, async () => {
      // A queue changes all the time, so a collection is deleted whatever it holds by then.
      if (type === 'string' && loaded && may('kv.del'))
        await deleteValue(keyspace, keyCode, loaded);
      else await runCommand(['DEL', open.keyBytes], { keyspace });
      onSummary({ ...summary, type: 'none' });
      onDeleted();
      discardEdits();
      location.hash = keyAddress(keyspace);
      return 'Key deleted';
    });
  };
  const collection = COLLECTIONS[type ?? ''];
  let editor: Child;
  if (type === 'stream') editor = use(StreamEditor, open);
  else if (type === 'json') editor = use(DocumentEditor, open);
  else if (collection !== undefined)
    editor = use(CollectionEditor, { ...open, type: collection, key: type });
  else if (exists && type !== 'string')
    editor = notice(
      'bad',
      `This console does not know the type ${type}. Open it on an upgraded node.`,
    );
  else if (loaded === undefined) editor = empty('user', 'You may not read this key');
  else editor = (exists || may('kv.put')) && use(StringEditor, { ...open, code: keyCode, loaded });
  // A new expiry would be another write, which replaces all siblings.
  const mayExpire = may('pexpire') && may('persist') && (loaded?.values.length ?? 0) < 2;
  return div(
    { class: 'stack key' },
    section(
      { class: 'card' },
      back,
      div(
        { class: 'key-head' },
        exists && typeBadge(type),
        h2(renderKeyName(name)),
        toolbar(
          iconButton('reload', 'Reload key', () => confirmDiscard() && reload()),
          exists && may('del') && iconButton('trash', 'Delete key', remove),
        ),
      ),
      exists && renderFacts(summary, mayExpire ? open : undefined),
      renderError(error),
      type === 'none' &&
        notice('info', 'This key does not exist.', may('kv.put') && ' Save a value to create it.'),
      editor,
    ),
    may('kv.explain') && use(Replicas, { keyspace, keyCode, version: data }),
  );
}

/** `editable` is undefined if the user may not change the expiry. */
function renderFacts({ bytes, expiresAt }: KeySummary, editable: OpenKey | undefined): Child {
  const link = (text: string, act: (key: OpenKey) => void) =>
    editable && button({ type: 'button', class: 'link', onClick: () => act(editable) }, text);
  const expiry = expiresAt ? ['Expires in ', renderTimeLeft(expiresAt)] : 'No expiry';
  return p(
    { class: 'key-facts' },
    bytes !== undefined && span(`${formatSize(bytes)} per replica`),
    expiresAt !== undefined && span(expiry),
    link('Change expiry', openExpiryDialog),
    Boolean(expiresAt) && link('Remove expiry', confirmExpiryRemoval),
  );
}

function StreamEditor(open: OpenKey): Child {
  const [tab, setTab] = useState<'entries' | 'groups'>('entries');
  const { stream } = COLLECTIONS;
  return [
    open.may('xinfo|groups') &&
      div(
        { class: 'tabs' },
        segmented(
          'Part of the stream',
          { entries: 'Entries', groups: 'Consumer groups' },
          tab,
          setTab,
        ),
      ),
    tab === 'groups'
      ? use(StreamGroups, open)
      : stream && use(CollectionEditor, { ...open, type: stream }),
  ];
}
