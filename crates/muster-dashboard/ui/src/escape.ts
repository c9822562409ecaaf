// Displays control characters as escapes such as \u202e, so that user-supplied text cannot reorder or hide the text around it.

import { options, type VNode } from 'preact';

/** Control characters other than tabs and line endings, bidirectional controls, and invisible separators. */
const UNSAFE = /(?![\t\n]|\r\n)[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u200b\ufeff]/gu;

/** Attributes that are displayed or read aloud. The values of form fields are not escaped, because they are sent back to the API. */
const TEXT_ATTRIBUTES = ['title', 'aria-label'];

const escapeControls = (text: string): string => text.replace(UNSAFE, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);

/** Escapes all text that Preact renders from now on. */
export const escapeRenderedText = (): void => {
  const next = options.vnode;
  options.vnode = (vnode: VNode): void => {
    // The props of a text node are its text.
    const node = vnode as { type: unknown; props: string | Record<string, unknown> };
    if (typeof node.props === 'string') {
      node.props = escapeControls(node.props);
    } else if (typeof node.type === 'string') {
      for (const name of TEXT_ATTRIBUTES) {
        const value = node.props[name];
        if (typeof value === 'string') node.props[name] = escapeControls(value);
      }
    }
    next?.(vnode);
  };
};
