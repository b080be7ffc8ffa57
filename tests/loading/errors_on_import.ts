/**
 * Imports the modules whose URLs are its arguments, and prints where they create an error meanwhile, one place a line.
 *
 * @module
 */
const places: string[] = [];

function record<Result>(result: Result): Result {
  const frames = new RealError().stack?.split("\n") ?? [];
  const place = frames.find((frame) => frame.includes("file://") && !frame.includes(import.meta.url));
  if (place !== undefined) places.push(place.trim());
  return result;
}

const RealError = Error;
for (const name of Object.getOwnPropertyNames(globalThis).filter((name) => /Error$|^DOMException$/.test(name))) {
  const watched = new Proxy(Reflect.get(globalThis, name), {
    construct: (target, values, self) => record(Reflect.construct(target, values, self)),
    apply: (target, self, values) => record(Reflect.apply(target, self, values)),
  });
  Reflect.set(globalThis, name, watched);
}

for (const url of Deno.args) await import(url);
console.log(places.join("\n"));
