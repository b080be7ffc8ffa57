/** Imitates Bun on macOS with a stub of `bun:ffi`. The real `fcntl` has not run. */
import { assertEquals, assertRejects } from "@std/assert";
import { fstatSync } from "node:fs";
import process from "node:process";
import { RealFileSystem } from "../../../../raft/common/platform/real_file_system.ts";

function replace(stack: DisposableStack, target: object, key: string, value: unknown): void {
  const original = Object.getOwnPropertyDescriptor(target, key);
  Object.defineProperty(target, key, { value, configurable: true });
  stack.defer(() =>
    void (original ? Object.defineProperty(target, key, original) : Reflect.deleteProperty(target, key))
  );
}

Deno.test("only Bun on macOS follows each sync with F_FULLFSYNC, and a failure fails the sync", async () => {
  using stack = new DisposableStack();
  const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const files = new RealFileSystem(directory);
  const file = stack.adopt(await files.open("log", { create: true }), (file) => file.close());
  const calls: string[] = [];
  let result = 0;
  const fcntl = (descriptor: number, command: number): number => {
    calls.push(`${fstatSync(descriptor).isDirectory() ? "directory" : "file"} ${command}`);
    return result;
  };
  replace(stack, process, "getBuiltinModule", () => ({ dlopen: () => ({ symbols: { fcntl } }) }));

  replace(stack, process, "platform", "darwin");
  replace(stack, process.versions, "bun", undefined);
  await file.sync();
  assertEquals(calls, []);

  replace(stack, process.versions, "bun", "1.4.0");
  await file.sync();
  file.avoidBlocking?.();
  await file.sync();
  await files.syncDirectory();
  assertEquals(calls, ["file 51", "file 51", "directory 51"]);

  result = -1;
  await assertRejects(() => file.sync(), Error, "F_FULLFSYNC has failed");
  await assertRejects(() => new RealFileSystem(`${directory}/new`).prepare(), Error, "F_FULLFSYNC has failed");
});
