// The editor for a JSON document. It indents the text without parsing its numbers, so saving keeps
// large integers, floats and the order of keys. Saving fails if another client has changed the
// document since it was loaded.

import { useLayoutEffect, useState } from 'preact/hooks';
import { runCommand } from '../api/redis.ts';
import { formatSize } from '../text/formatting.ts';
import { textOf } from '../text/replies.ts';
import { bytesOfText, indentedJson } from '../text/value-text.ts';
import { empty, notice, renderError, toolbar, whenLoaded } from '../ui/components.ts';
import { showToast } from '../ui/dialog.ts';
import { onSubmit, onText, useLoaded, useTask } from '../ui/hooks.ts';
import { button, type Child, form, small, use } from '../ui/tags.ts';
import type { OpenKey } from './collection-editor.ts';
import type { CollectionView } from './collection-types.ts';
import { writeIfUnchanged } from './guarded-write.ts';
import { renderTextArea } from './string-editor.ts';

/** A browser takes seconds to lay out a longer text. */
const SHOWN_BYTES_MAX = 1024 * 1024;

export const NEW_DOCUMENT: CollectionView['add'] = {
  right: 'json.set',
  fields: [{ name: 'Document', kind: 'text', hint: 'Any JSON value, such as {"name": "Ada"}.' }],
  command: (key, values) => ['JSON.SET', key, '$', values('Document'), 'NX'],
};

export function DocumentEditor(open: OpenKey): Child {
  const { keyspace, keyBytes, may, version } = open;
  const load = async (signal: AbortSignal) => {
    if (!may('json.get')) return { stored: null };
    return { stored: await runCommand(['JSON.GET', keyBytes], { keyspace, isRead: true, signal }) };
  };
  const loaded = useLoaded(load, [version]);
  if (!may('json.get')) return empty('user', 'You may not read this key');
  return whenLoaded(loaded, ({ stored }) => {
    if (!(stored instanceof Uint8Array)) return notice('info', 'This key does not exist.');
    if (stored.length <= SHOWN_BYTES_MAX)
      return use(DocumentForm, { ...open, stored: textOf(stored) });
    const size = formatSize(stored.length);
    return notice('info', `This document has ${size}. Read its parts with JSON.GET and a path.`);
  });
}

function DocumentForm(props: OpenKey & { readonly stored: string }): Child {
  const { keyspace, keyBytes: key, may, reload, stored } = props;
  const [edit, setEdit] = useState<string>();
  const task = useTask();
  // An edit survives a reload only if the document is the same, as after a change of expiry.
  useLayoutEffect(() => setEdit(undefined), [stored]);
  const mayWrite = may('json.set');
  const save = () =>
    task.run(async () => {
      await writeIfUnchanged({
        keyspace,
        key,
        read: ['JSON.GET', key],
        expected: bytesOfText(stored),
        writes: [['JSON.SET', key, '$', edit ?? stored]],
        may,
      });
      setEdit(undefined);
      reload();
      showToast('Saved');
    });
  const text = edit ?? indentedJson(stored) ?? stored;
  return form(
    { class: 'stack', onSubmit: onSubmit(save) },
    renderTextArea(text, 'JSON', mayWrite ? onText(setEdit) : undefined),
    renderError(task.error),
    mayWrite &&
      toolbar(
        button({ class: 'primary', disabled: task.isRunning || edit === undefined }, 'Save'),
        edit !== undefined && small('Unsaved changes'),
      ),
  );
}
