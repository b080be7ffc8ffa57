import { assert, assertEquals, assertRejects } from "@std/assert";
import { type MachineTest, MachineTestError, testMachine } from "../../../raft/testing/mod.ts";

interface Bank {
  accounts: Record<string, number>;
}

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

const people = ["ann", "bob", "cyd"];

function transfer({ accounts }: Bank, { from, to, amount }: Transfer): void {
  accounts[to] = (accounts[to] ?? 0) + amount;
  accounts[from] = (accounts[from] ?? 0) - amount;
  if (accounts[from] < 0) throw new Error("not enough money");
}

type Commands = { readonly transfer: typeof transfer };

function bankWith(command: typeof transfer): MachineTest<Bank, Commands> {
  return {
    machine: { state: () => ({ accounts: { ann: 100, bob: 100, cyd: 100 } }), commands: { transfer: command } },
    command: (random) => [
      "transfer",
      { from: random.pick(people), to: random.pick(people), amount: random.integer(50) },
    ],
    invariant: ({ accounts }) => people.reduce((sum, name) => sum + (accounts[name] ?? 0), 0) === 300,
  };
}

async function failureMessage(command: typeof transfer): Promise<string> {
  const { message } = await assertRejects(() => testMachine(bankWith(command)), MachineTestError);
  return message;
}

Deno.test("testMachine: a correct bank passes the test", async () => {
  await testMachine(bankWith(transfer));
});

Deno.test("testMachine: reports the command that breaks the invariant, and the seed", async () => {
  const message = await failureMessage((bank, argument) => {
    transfer(bank, argument);
    if (argument.amount === 13) bank.accounts[argument.to] = 14;
  });
  assert(/^Seed 1: after transfer\(\{.*\}\), the invariant does not hold on n\d/.test(message), message);
});

Deno.test("testMachine: a seed reproduces its run even if commands use randomness and clocks", async () => {
  const seen: string[][] = [];
  for (let run = 0; run < 2; run++) {
    const drawn: string[] = [];
    await testMachine({
      ...bankWith((bank, argument) => {
        drawn.push(
          `${Math.random()} ${Date.now()} ${new Date().getTime()} ${performance.now()} ${crypto.randomUUID()}`,
        );
        transfer(bank, { ...argument, amount: Math.floor(Math.random() * 9) });
      }),
      seeds: 1,
    });
    seen.push(drawn);
  }
  assert(new Set(seen[0]).size > 100);
  assertEquals(seen[0], seen[1]);
});
