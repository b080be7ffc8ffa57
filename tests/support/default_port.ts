/**
 * Keeps examples off the default port, which tests that run in parallel cannot share.
 *
 * @module
 */
import { freeAddress } from "./free_ports.ts";

/** If a program starts a node without `listen`, gives the node and its clients a free address. */
export function avoidingDefaultPort(program: string): string {
  if (/\blisten\b/.test(program)) return program;
  const address = freeAddress();
  return program.replaceAll("127.0.0.1:7001", address).replace(/\bdataDir(?=[:,]| \})/, `listen: "${address}", $&`);
}
