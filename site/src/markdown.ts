// Extends the Markdown renderer. The pages themselves use only syntax that a repository browser understands.

import type { MarkdownRenderer } from "vitepress";

const TABS: Record<string, string> = { python: "Python", ts: "TypeScript", rust: "Rust" };

/** Turns adjacent code blocks in different SDK languages into tabs, and `mermaid` blocks into diagrams. */
export function extendMarkdown(markdown: MarkdownRenderer): void {
  const { rules } = markdown.renderer;
  const renderCode = rules.fence!;
  rules.fence = (tokens, index, ...rest) => {
    const token = tokens[index]!;
    if (token.info === "mermaid") return `<Diagram source="${encodeURIComponent(token.content)}" />`;

    const tabAt = (at: number): string | undefined =>
      tokens[at]?.type === "fence" ? TABS[tokens[at].info] : undefined;
    const code = renderCode(tokens, index, ...rest);
    let [first, last] = [index, index];
    while (tabAt(first - 1)) first--;
    while (tabAt(last + 1)) last++;
    const tabs = tokens.slice(first, last + 1).map(({ info }) => TABS[info]);
    if (!tabAt(index) || tabs.length === 1 || new Set(tabs).size < tabs.length) return code;

    const open = index === first ? `<LanguageTabs languages="${tabs.join(" ")}">` : "";
    const close = index === last ? "</LanguageTabs>" : "";
    return `${open}<template #${tabAt(index)}>${code}</template>${close}`;
  };

  // Vue would evaluate `{{ … }}` in a code span.
  const renderSpan = rules.code_inline!;
  rules.code_inline = (...args) => renderSpan(...args).replace("<code", "<code v-pre");
  markdown.disable("emoji");
}
