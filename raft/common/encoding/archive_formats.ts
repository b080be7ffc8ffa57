// deno-lint-ignore-file no-control-regex
/**
 * Recognizes archives and compressed files by their first bytes.
 *
 * @module
 */

/** The magic bytes of each format, as Latin-1. Where they are printable, the pattern is long enough to exclude text. */
const signatures = {
  gzip: /^\x1f\x8b/,
  zstd: /^(?:\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18)/,
  bzip2: /^BZh[1-9](?:1AY&SY|\x17rE8P\x90)/,
  xz: /^\xfd7zXZ\0/,
  zip: /^PK(?:\x03\x04|\x05\x06|\x07\x08)/,
  "7z": /^7z\xbc\xaf\x27\x1c/,
  lz4: /^\x04\x22\x4d\x18/,
  lzip: /^LZIP\x01/,
  rar: /^Rar!\x1a\x07/,
  ".Z": /^\x1f\x9d/,
  // The oldest tar format has no magic, so the field of its checksum stands in.
  tar: /^(?:.{257}ustar(?: {2})?\0|.{148}[ 0-7]{6}\0 )/s,
};

/** The number of bytes at the start of a file that {@link archiveFormatOf} needs. */
export const archiveSignatureBytes = 265;

/** Names the archive or compression format of a file that begins with `start`; null for any other file. */
export function archiveFormatOf(start: Uint8Array): string | null {
  const text = String.fromCharCode(...start.subarray(0, archiveSignatureBytes));
  return Object.entries(signatures).find(([, pattern]) => pattern.test(text))?.[0] ?? null;
}
