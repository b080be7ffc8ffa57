/**
 * The types that are inferred from a collection's declaration, so that a wrong index name or value does not compile.
 *
 * @module
 */

import type { IndexValue } from "../state/collections/index_keys.ts";

export type { IndexValue };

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

/** Each {@link IndexRange} of an index. It must fix or bound an element of every array. */
export type IndexRanges<Types, Paths, Fixed extends unknown[] = []> = Paths extends
  readonly [infer Next extends keyof Types, ...infer Rest] ?
    | IndexRanges<Types, Rest, [...Fixed, Types[Next] | { readonly in: readonly Types[Next][] }]>
    | ([Extract<Rest[number], `${string}[]`>] extends [never] ?
        & IndexRange<Fixed, Types[Next]>
        & (Next extends `${string}[]` ? { readonly from: IndexValue } | { readonly to: IndexValue } : unknown)
      : never)
  : IndexRange<Fixed, never>;

/** Selects records by one of the indexes `All`. Without an index, they come by id, which `from` and `to` then bound. */
export type Selection<Fields, All> =
  | { readonly index?: undefined; readonly equals?: never } & IndexRange<[], string>
  | { [Name in keyof All]: { readonly index: Name } & IndexRanges<FieldTypes<Fields>, All[Name]> }[keyof All];

/** Tests of a field, which must all hold. Values compare as in an index, and a bound matches only values of its type. */
export interface Operators<Value> {
  /** Equals one of these values. */
  readonly in?: readonly Value[];
  /** Differs from this value, or from all of these. A missing field is null, so it differs from any other value. */
  readonly not?: Value | { readonly in: readonly Value[] };
  /** Is less than this. */
  readonly lt?: NonNullable<Value>;
  /** Is at most this. */
  readonly lte?: NonNullable<Value>;
  /** Is greater than this. */
  readonly gt?: NonNullable<Value>;
  /** Is at least this. */
  readonly gte?: NonNullable<Value>;
  /** Is a string that begins with this. Case matters. */
  readonly startsWith?: Value extends string ? string : never;
}

/** Tests of an array, which must all hold. */
export interface ArrayOperators<Item> {
  /** Has this element. */
  readonly has?: Item;
  /** Has all these elements. */
  readonly hasEvery?: readonly Item[];
}

/** The tests that the field at `Path` allows. One of an unknown type may be an array too. */
export type Condition<Path, Value> = Path extends `${string}[]` ? ArrayOperators<Value>
  : IndexValue extends Value ? Value | Operators<Value> & ArrayOperators<Value>
  : Value | Operators<Value>;

/** Maps fields, or paths such as "home.city", to a value or to operators. All must hold. */
export type Where<Fields> =
  & {
    readonly [Leaf in MemberPaths<Fields, "", [0, 0, 0]> as WithoutBrackets<Leaf[0 & keyof Leaf]>]?: Condition<
      Leaf[0 & keyof Leaf],
      Leaf[1 & keyof Leaf]
    >;
  }
  & { readonly id?: string | Operators<string> };

/** The name of a field in {@link Where}: an array has no "[]" there. */
export type WithoutBrackets<Path> = Path extends `${infer Name}[]` ? Name : Path & string;

/** Filters the records of a {@link Selection}. `Tested` is inferred, so that a wrong field fails in a variable too. */
export interface Filter<Fields, Tested extends string = never> {
  /** The conditions that a record must meet. The node tests each record of the range, so narrow that with the index. */
  readonly where?:
    | Where<Fields> & { readonly [Name in Tested]?: Name extends keyof Where<Fields> ? unknown : never }
    | undefined;
}

/** The name of a record's own field. */
export type FieldName<Fields> = (Fields extends unknown ? keyof Fields & string : never) | "id";

/** Stands for the selected fields of a query without `select`. */
export type AllFields = undefined;

/** A record with its id and the fields `Name`. */
export type Selected<Fields, Name> = AllFields extends Name ? WithId<Fields>
  : WithId<Fields extends unknown ? Pick<Fields, Name & keyof Fields> : never>;

/** Which part of a query's result to read. */
export interface Paging {
  /** The maximum number of records: 1 to 10,000; 100 by default. */
  readonly limit?: number | undefined;
  /** Whether the records come in descending order; false by default. */
  readonly reverse?: boolean | undefined;
  /** The `cursor` of the previous page. For the first page, omit it, or give null or "". */
  readonly cursor?: string | null | undefined;
}

/** Where a result begins, and which fields it has. */
export interface Shaping<Fields, Name> {
  /** Returns only these fields, and the id. It takes no paths. */
  readonly select?: readonly Name[] | undefined;
  /**
   * Begins behind this record, which need not exist or match. It must have its id and the fields that order the result.
   * With `reverse`, the result has the records before it, the nearest first.
   */
  readonly after?: WithId<Partial<Fields>> | null | undefined;
}

/** What `list` and `scan` take, for the indexes `All`. `Name` is a selected field, and `Tested` a filtered one. */
export type Query<Fields, All, Name = AllFields, Tested extends string = never> =
  & Selection<Fields, All>
  & Filter<Fields, Tested>
  & Shaping<Fields, Name>
  & Paging;

/** A page of records. */
export interface RecordPage<Fields, Name = AllFields> {
  /** The records, in the order of the query. */
  readonly records: Selected<Fields, Name>[];
  /** Continues the query; null on the last page. It needs no escaping in a URL. */
  readonly cursor: string | null;
}
