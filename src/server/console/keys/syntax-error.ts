// Shows the user where the JSON text of an editor is invalid.

import { NodeError } from '../api/node-api.ts';
import { locateSyntaxError } from '../text/value-text.ts';

/**
 * Returns the error for a save that the parser has refused with `message`, and moves the cursor of
 * the form's text field to the place that the message names.
 */
export function reportSyntaxError(message: string, form: HTMLFormElement | null): NodeError {
  const field = form?.querySelector('textarea');
  const place = field ? locateSyntaxError(field.value, message) : undefined;
  if (!field || place === undefined) return new NodeError(400, message, 'Nothing was saved.');
  field.setSelectionRange(place.offset, place.offset);
  field.focus();
  const where = `The cursor is in line ${place.line}${place.excerpt ? `: ${place.excerpt}` : '.'}`;
  return new NodeError(400, message, `Nothing was saved. ${where}`);
}
