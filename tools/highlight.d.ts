/** The part of highlight.js that the site uses. Its own types load the DOM's types, which conflict with Deno's. */
declare const highlighter: {
  getLanguage(name: string): object | undefined;
  highlight(code: string, options: { readonly language: string }): { readonly value: string };
};
export default highlighter;
