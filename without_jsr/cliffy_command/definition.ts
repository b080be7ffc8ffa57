/** A command's argument or an option's value, as defined by `<key:string>` or `[count:integer]`. */
export interface ArgumentDefinition {
  name: string;
  type: "string" | "file" | "integer";
  /**
   * The name of the function that supplies completion values, as registered with `globalComplete`. In
   * `<level:string:consistency>`, it is `consistency`. It defaults to the name of the type.
   */
  action: string;
  /** True for `[…]`, false for `<…>`. */
  optional: boolean;
  /** Whether the argument takes all remaining words, as in `<keys...>`. */
  variadic: boolean;
  /** The definition as it was written. */
  raw: string;
}

/** The settings of an option. */
export interface OptionSettings {
  /** The value if the option is not given. */
  default?: string | number;
  required?: boolean;
  /** Whether subcommands inherit the option. */
  global?: boolean;
  /** Whether the option may be repeated. Its values are then collected in an array. */
  collect?: boolean;
  /** Whether the option must be given alone, like `--help`. Required options and arguments may then be missing. */
  standalone?: boolean;
}

/** An option, as defined by `-i, --id <id:string>` and its settings. */
export interface OptionDefinition extends OptionSettings {
  /** The long name, without dashes. */
  name: string;
  /** Every flag, with dashes. */
  flags: string[];
  description: string;
  /** The value's definition as it was written; "" if the option takes no value. */
  typeDefinition: string;
  argument?: ArgumentDefinition;
}

/** Parses one definition: `<name>`, `[name:type]` or `[name...]`. */
export function parseArgument(raw: string): ArgumentDefinition {
  const [, bracket, inner = ""] = /^([<[])(.+)[>\]]$/.exec(raw) ?? [];
  const [name = "", type = "string", action = type] = inner.split(":");
  if (bracket === undefined || (type !== "string" && type !== "file" && type !== "integer")) {
    throw new Error(
      `Cannot define "${raw}": the stand-in supports <name:type> and [name:type], with string, file or integer.`,
    );
  }
  const bare = name.replace(/^\.\.\.|\.\.\.$/g, "");
  return { name: bare, type, action, optional: bracket === "[", variadic: bare !== name, raw };
}

/** Parses `-i, --id <id:string>`. */
export function parseOption(text: string, description: string, settings: OptionSettings): OptionDefinition {
  const [, names, name, definition] = /^((?:-\w, )?--(?!no-)([\w-]+))(?: (<\S+>))?$/.exec(text) ?? [];
  if (names === undefined || name === undefined) {
    throw new Error(
      `Cannot define option "${text}": the stand-in supports a long flag with at most one required value.`,
    );
  }
  return {
    ...settings,
    name,
    flags: names.split(", "),
    description,
    typeDefinition: definition ?? "",
    ...(definition === undefined ? {} : { argument: parseArgument(definition) }),
  };
}

/** Returns the property that holds an option's value: `maxSize` for `max-size`. */
export function propertyOf(option: OptionDefinition): string {
  return option.name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());
}
