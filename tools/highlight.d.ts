/**
 * The part of highlight.js that the site uses. The package's own type declarations are not used, because they load the
 * DOM's types, which conflict with Deno's.
 */
declare const highlighter: {
  getLanguage(name: string): object | undefined;
  highlight(code: string, options: { readonly language: string }): { readonly value: string };
};
export default highlighter;
