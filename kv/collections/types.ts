/**
 * The types that are inferred from a collection's declaration, so that a wrong index name or value does not compile.
 *
 * @module
 */

/** A value that an index can hold. They sort in this order: null, false, true, numbers, strings. */
export type IndexValue = string | number | boolean | null;

/** A stored record. */
export type WithId<Fields> = Fields & { id: string };

/** The pairs of a path and its type for the value at `Path`. `Depth` has an element for each further level. */
export type FieldPaths<Value, Path extends string, Depth extends 0[]> = unknown extends Value
  ? [`${Path}${string}`, IndexValue]
  : NonNullable<Value> extends IndexValue ? [Path, Exclude<Value, undefined> | (undefined extends Value ? null : never)]
  : NonNullable<Value> extends readonly (infer Item)[] ? (Item extends IndexValue ? [`${Path}[]`, Item] : never)
  : NonNullable<Value> extends Date ? never
  : Depth extends [0, ...infer Less extends 0[]]
    ? MemberPaths<NonNullable<Value>, `${Path}.`, Less, Value extends object ? never : null>
  : never;

/** The {@link FieldPaths} of an object's members. `Missing` is null if the object itself is optional. */
export type MemberPaths<Fields, Path extends string, Depth extends 0[], Missing = never> = {
  [Name in keyof Fields & string]: FieldPaths<Fields[Name] | Missing, `${Path}${Name}`, Depth>;
}[keyof Fields & string];

/** Each field that an index can have, such as "team", "home.city" or "tags[]", with its type. A missing value is null. */
export type FieldTypes<Fields> =
  & { [Leaf in MemberPaths<Fields, "", [0, 0, 0]> as Leaf[0 & keyof Leaf] & string]: Leaf[1 & keyof Leaf] }
  & { id: string };

/** The fields of each index, by its name. */
export type IndexFields<Fields> = Readonly<Record<string, readonly (keyof FieldTypes<Fields>)[]>>;

/** A value other than null for each of `Paths`. */
export type ValuesOf<Types, Paths> = { readonly [At in keyof Paths]: NonNullable<Types[Paths[At] & keyof Types]> };

/** What `getBy` takes for a unique index of the fields `Paths`: a value, or for several fields an array. */
export type UniqueValue<Fields, Paths> = ValuesOf<FieldTypes<Fields>, Paths> extends readonly [infer Only] ? Only
  : ValuesOf<FieldTypes<Fields>, Paths>;

/** `equals` fixes the first fields of an index. `from` (inclusive) and `to` (exclusive) bound the next one. */
export type IndexRange<Fixed, Next> =
  & (Fixed extends [] ? { readonly equals?: readonly [] } : { readonly equals: Readonly<Fixed> })
  & { readonly from?: NonNullable<Next> | undefined; readonly to?: NonNullable<Next> | undefined };

/** Each {@link IndexRange} of an index. It must fix an element of every array, so that no record appears twice. */
export type IndexRanges<Types, Paths, Fixed extends unknown[] = []> = Paths extends
  readonly [infer Next extends keyof Types, ...infer Rest] ?
    | IndexRanges<Types, Rest, [...Fixed, Types[Next]]>
    | ([Extract<Paths[number], `${string}[]`>] extends [never] ? IndexRange<Fixed, Types[Next]> : never)
  : IndexRange<Fixed, never>;

/** Selects records by one of the indexes `All`. Without an index, they come by id, which `from` and `to` then bound. */
export type Selection<Fields, All> =
  | { readonly index?: undefined; readonly equals?: never } & IndexRange<[], string>
  | { [Name in keyof All]: { readonly index: Name } & IndexRanges<FieldTypes<Fields>, All[Name]> }[keyof All];

/** Which part of a query's result to read. */
export interface Paging {
  /** The maximum number of records: 1 to 10,000; 100 by default. */
  readonly limit?: number | undefined;
  /** Whether the records come in descending order; false by default. */
  readonly reverse?: boolean | undefined;
  /** The `cursor` of the previous page. For the first page, omit it, or give null or "". */
  readonly cursor?: string | null | undefined;
}

/** A page of records. */
export interface RecordPage<Fields> {
  /** The records, in the order of the query. */
  readonly records: WithId<Fields>[];
  /** Continues the query; null on the last page. It needs no escaping in a URL. */
  readonly cursor: string | null;
}
