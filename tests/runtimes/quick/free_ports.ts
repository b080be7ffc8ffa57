/**
 * Stands in for `support/free_ports.ts`, which needs Deno. It hands out ports that the parent process has reserved.
 *
 * @module
 */
import process from "node:process";
import { needsDeno } from "./deno_stand_in.ts";

const reserved = (process.env.RESERVED_PORTS ?? "").split(",").map(Number);
let used = 0;

export function freePorts(count: number): number[] {
  return Array.from({ length: count }, () => reserved[used++ % reserved.length] ?? 0);
}

export function freeAddress(): string {
  return `127.0.0.1:${freePorts(1)}`;
}

export function consecutivePorts(): never {
  needsDeno("Deno.listen");
}

export function portReleased(): never {
  needsDeno("Deno.listen");
}
