/**
 * The type of a value after a round trip through JSON.
 *
 * @module
 */

/** A value that JSON keeps as it is. */
export type PlainJson =
  | string
  | number
  | boolean
  | null
  | undefined
  | readonly PlainJson[]
  | { readonly [name: string]: PlainJson };

/**
 * What `Data` becomes when it is stored as JSON and read again. A value with `toJSON` becomes the result of that, so a
 * `Date` or a `URL` becomes a string. An instance of another class loses its methods.
 */
export type AsJson<Data> = unknown extends Data ? Data
  : Data extends PlainJson ? Data
  : Data extends { toJSON(...args: never[]): infer Result } ? AsJson<Result>
  : Data extends readonly (infer Item)[]
  // Only the first two forms are evaluated lazily, as a recursive type needs. The third keeps a tuple.
    ? (Item[] extends Data ? (Data extends unknown[] ? AsJson<Item>[] : readonly AsJson<Item>[])
      : { [At in keyof Data]: AsJson<Data[At]> })
  : Data extends object ? { [Name in keyof Data as DataName<Name, Data[Name]>]: AsJson<Data[Name]> }
  : Data;

/** The name of a member, unless it is a method. */
export type DataName<Name, Member> = unknown extends Member ? Name
  : [Member] extends [(...args: never[]) => unknown] ? never
  : Name;
