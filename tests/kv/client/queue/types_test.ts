/** The type of a job's data. `types_long_test.ts` runs the type checker on this file. */
import { assertEquals } from "@std/assert";
import { type AsJson, KvServer, type Queue, type RunningJob } from "../../../../mod.ts";

class Price {
  cents = 5;

  euros(): number {
    return this.cents / 100;
  }
}

interface Order {
  id: string & { readonly brand?: "order" };
  at: Date;
  paidAt?: Date | null;
  visits: readonly [URL, Date[]];
  price: Price;
  extra: unknown;
  next?: Order;
}

Deno.test("queue: the type of job.data is what arrives", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const orders = clerk.queue<Order>("orders");
  const at = new Date(0);
  await orders.add({ id: "7", at, visits: [new URL("http://a.example/"), [at]], price: new Price(), extra: 1 });
  const arrived = Promise.withResolvers<RunningJob<AsJson<Order>>>();
  await using _worker = orders.work((job) => {
    // @ts-expect-error: it is a string
    job.data.at satisfies Date;
    arrived.resolve(job);
  });
  const job = await arrived.promise;
  const { data } = job;

  const strings: string[] = [data.at, data.visits[0], ...data.visits[1]];
  assertEquals(strings, [at.toISOString(), "http://a.example/", at.toISOString()]);
  data.next?.paidAt satisfies string | null | undefined;
  data.id satisfies Order["id"];
  // @ts-expect-error: it is a string
  assertEquals(data.at.getTime, undefined);
  // @ts-expect-error: the method is gone
  assertEquals([data.price.cents, data.price.euros], [5, undefined]);
  for await (const failed of orders.failed()) failed.data?.at satisfies string | undefined;

  // A job's data can be passed on, and a typed job or queue is also an untyped one.
  orders.prepare(data);
  job satisfies RunningJob;
  orders satisfies Queue;
  // @ts-expect-error: it is no order
  orders.prepare({ id: "8" });
});

Deno.test("queue: data that is JSON keeps its type, and a type may be recursive", () => {
  type Json = string | Json[] | { [name: string]: Json };
  type Dates = Date | Dates[];
  interface Mail {
    to: string;
    copies?: Mail[];
  }
  const json: AsJson<Json> = [{ a: "b" }];
  const mail: AsJson<Mail> = { to: "ada" };
  const dates: AsJson<Dates> = [["1970"]];
  const same: [Json, Mail] = [json, mail];
  assertEquals([same.length, dates.length], [2, 1]);
});
