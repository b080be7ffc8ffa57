import { assert, assertEquals, assertRejects } from "@std/assert";
import type { ReplicatedContext } from "../../../mod.ts";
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

/** A bank whose transfers arrive a day later, through the command `arrive`. */
function slowBank(arrive: (bank: Bank, transfer: Transfer) => void): Promise<void> {
  const send = (_: Bank, argument: Transfer, { after }: ReplicatedContext): void => {
    after(24 * 3600 * 1000, "arrive", argument);
    after(0, "mail");
  };
  const { machine: { state }, command, invariant = () => true } = bankWith(transfer);
  const effects = { mail: () => void mails++ };
  return testMachine({
    machine: { state, commands: { transfer: send, arrive }, effects },
    command,
    invariant,
    seeds: 1,
  });
}
let mails = 0;

Deno.test("testMachine: runs distant timers, but no effects", async () => {
  let arrivals = 0;
  await slowBank(() => void arrivals++);
  assert(arrivals > 100 && mails === 0, `${arrivals} arrivals, ${mails} mails`);
  await assertRejects(
    () => slowBank(({ accounts }, { to }) => void (accounts[to] = -1000)),
    MachineTestError,
    'after the timer arrive({"from":',
  );
  await assertRejects(
    () => slowBank(({ accounts }) => void (accounts.ann = Symbol() as never)),
    MachineTestError,
    "was refused",
  );
});

Deno.test("testMachine: migrates the states of the previous version", async () => {
  const inCents = (migrate: (bank: Bank) => void): Promise<void> =>
    testMachine({
      previous: bankWith(transfer),
      machine: { version: 1, state: (): Bank => ({ accounts: { ann: 30_000 } }), commands: { transfer }, migrate },
      command: (random) => ["transfer", { from: random.pick(people), to: random.pick(people), amount: 150 }],
      invariant: ({ accounts }) => people.reduce((sum, name) => sum + (accounts[name] ?? 0), 0) === 30_000,
      seeds: 1,
    });
  await inCents(({ accounts }) => people.forEach((name) => accounts[name] = 100 * (accounts[name] ?? 0)));
  await assertRejects(() => inCents(() => {}), MachineTestError, "after the migration, the invariant does not hold");
  await assertRejects(() => inCents(() => JSON.parse("")), MachineTestError, "the migration was refused");
});
