/**
 * Tests `testMachine` with a state machine that implements its own snapshots. The machine is the bank from
 * docs/replicate.md, written without `replicate()`.
 */
import { assert, assertRejects } from "@std/assert";
import type { Protocol, Restoring, ServedMachine, Shape } from "../../../raft/mod.ts";
import { MachineTestError, type ServedMachineTest, testMachine } from "../../../raft/testing/mod.ts";

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

const people = ["ann", "bob", "cyd"];

const count: Shape<number> = { write: (to, item) => to.integer(item), read: (from) => from.integer() };

const protocol: Protocol<Transfer, number, number, number> = {
  command: {
    write(to, { from, to: receiver, amount }) {
      if (amount === 49) throw new Error("an amount of 49 cannot be sent");
      to.text(from);
      to.text(receiver);
      to.integer(amount);
    },
    read: (from) => ({ from: from.text(), to: from.text(), amount: from.integer() }),
  },
  result: count,
  query: count,
  answer: count,
};

type Accounts = [name: string, balance: number][];

/** A bank in which each command returns the number of transfers so far. */
class Bank implements ServedMachine<Transfer, number, number, number> {
  readonly protocol = protocol;
  accounts = new Map([["ann", 100], ["bob", 100], ["cyd", 100]]);
  transfers = 0;

  apply({ from, to, amount }: Transfer): number {
    const balance = this.accounts.get(from) ?? 0;
    if (balance < amount) return this.transfers;
    this.accounts.set(from, balance - amount);
    this.accounts.set(to, (this.accounts.get(to) ?? 0) + amount);
    return ++this.transfers;
  }
  query(query: number): number {
    return query;
  }
  saved(): { accounts: Accounts; transfers?: number } {
    return { accounts: [...this.accounts], transfers: this.transfers };
  }
  restored(accounts: Accounts): Accounts {
    return accounts;
  }
  snapshot(): Iterable<Uint8Array> {
    return [new TextEncoder().encode(JSON.stringify(this.saved()))];
  }
  restoring(): Restoring {
    const decoder = new TextDecoder();
    let text = "";
    return {
      push: (bytes) => text += decoder.decode(bytes, { stream: true }),
      end: () => {
        const { accounts, transfers = 0 } = JSON.parse(text);
        this.accounts = new Map(this.restored(accounts));
        this.transfers = transfers;
      },
    };
  }
}

function testOf(machine: () => Bank, amountBound = 49): ServedMachineTest<Transfer, number, number, number, Bank> {
  return {
    machine,
    command: (random) => ({ from: random.pick(people), to: random.pick(people), amount: random.integer(amountBound) }),
  };
}

async function failureMessage(machine: () => Bank): Promise<string> {
  const { message } = await assertRejects(() => testMachine(testOf(machine)), MachineTestError);
  return message;
}

Deno.test("testMachine: a correct machine that implements its own snapshots passes the test", async () => {
  await testMachine({
    ...testOf(() => new Bank()),
    invariant: ({ accounts }) => accounts.values().reduce((sum, balance) => sum + balance, 0) === 300,
  });
});

Deno.test("testMachine: detects a restore that loses an entry, even if the test has no invariant", async () => {
  const message = await failureMessage(() =>
    new class extends Bank {
      override restored(accounts: Accounts): Accounts {
        return accounts.slice(0, 2);
      }
    }()
  );
  assert(message.includes("Cannot restore snapshot"), message);
});

Deno.test("testMachine: detects a restore that swaps two entries", async () => {
  const message = await failureMessage(() =>
    new class extends Bank {
      override restored(accounts: Accounts): Accounts {
        return accounts.toReversed();
      }
    }()
  );
  assert(message.includes("Cannot restore snapshot"), message);
});

Deno.test("testMachine: a field that is missing from snapshots is detected when the next result differs", async () => {
  const message = await failureMessage(() =>
    new class extends Bank {
      override saved(): { accounts: Accounts } {
        return { accounts: [...this.accounts] };
      }
    }()
  );
  assert(/after command \d+, \{.*\}, n\d has a different state or result than/.test(message), message);
});

Deno.test("testMachine: detects a command that cannot be encoded", async () => {
  const { message } = await assertRejects(() => testMachine(testOf(() => new Bank(), 50)), MachineTestError);
  assert(message.includes("an amount of 49 cannot be sent"), message);
});
