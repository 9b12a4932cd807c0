// The editor for a JSON document. It indents the text without parsing its numbers, so saving keeps
// large integers, floats and the order of keys. Saving fails if another client has changed the
// document since it was loaded.

import { useRef } from 'preact/hooks';
import { runCommand } from '../api/redis.ts';
import { formatSize } from '../text/formatting.ts';
import { textOf } from '../text/replies.ts';
import { bytesOfText, indentedJson, locateSyntaxError } from '../text/value-text.ts';
import { empty, notice, renderError, toolbar, whenLoaded } from '../ui/components.ts';
import { showToast } from '../ui/dialog.ts';
import { onSubmit, onText, useLoaded, useTask } from '../ui/hooks.ts';
import { button, type Child, form, small, use } from '../ui/tags.ts';
import type { OpenKey } from './collection-editor.ts';
import type { CollectionView } from './collection-types.ts';
import { writeIfUnchanged } from './guarded-write.ts';
import { renderTextArea } from './string-editor.ts';
import { reportSyntaxError } from './syntax-error.ts';
import { useUnsavedEdit } from './unsaved-edit.ts';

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
      return use(DocumentForm, { ...open, stored: textOf(stored), refresh: loaded.refresh });
    const size = formatSize(stored.length);
    return notice('info', `This document has ${size}. Read its parts with JSON.GET and a path.`);
  });
}

function DocumentForm(props: OpenKey & { readonly stored: string }): Child {
  const { keyspace, keyBytes: key, may, reload, refresh, stored } = props;
  const editor = useUnsavedEdit<string, string>({
    stored,
    isSame: (a, b) => a === b,
    differs: (edit, base) => edit !== formatDocument(base),
    refresh,
  });
  const element = useRef<HTMLFormElement>(null);
  const task = useTask();
  const mayWrite = may('json.set');
  const text = editor.edit ?? formatDocument(editor.base);
  const save = () =>
    task.run(async () => {
      const read = ['JSON.GET', key];
      // The next save compares the node's own spelling of the text.
      const writes = [['JSON.SET', key, '$', text], read];
      const expected = bytesOfText(editor.base);
      const saved = await writeIfUnchanged({ keyspace, key, read, expected, writes, may }).catch(
        (error: Error) => {
          const isSyntaxError = locateSyntaxError(text, error.message) !== undefined;
          throw isSyntaxError ? reportSyntaxError(error.message, element.current) : error;
        },
      );
      showToast('Saved');
      await editor.finishSave(textOf(saved));
      reload();
    });
  return form(
    { ref: element, class: 'stack', onSubmit: onSubmit(save) },
    renderTextArea(text, 'JSON', mayWrite ? onText(editor.setEdit) : undefined),
    renderError(task.error),
    mayWrite &&
      toolbar(
        button({ class: 'primary', disabled: task.isRunning || !editor.isUnsaved }, 'Save'),
        editor.isUnsaved && small('Unsaved changes'),
      ),
  );
}

function formatDocument(stored: string): string {
  return indentedJson(stored) ?? stored;
}
