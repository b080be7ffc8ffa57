/**
 * A Clerk and three nodes: beside a replicated Valkey, with TLS beside without, and elections beside etcd's.
 *
 * @module
 */
import { Clerk } from "../../../../mod.ts";
import { ValkeyClient } from "../../peers/valkey_client.ts";
import { patient, server } from "../host.ts";
import { type Both, calls, type Group, keyOf, lazy, pool, type Row, same, text } from "../row.ts";
import { callEtcd } from "./http.ts";

type Store = Pick<ValkeyClient, "get"> & { put(key: string, value: string): Promise<unknown> };

const plain = lazy(async () => new Clerk((await server("nodes")).addresses, patient));

/** The same rows for any two stores. */
function ordinaryRows(peer: string, stores: () => Promise<Both<Store>>): Group {
  const key = (at: number): string => keyOf(at % 100);
  const get = (inFlight: number): Row => [peer, async () => {
    for (const store of await stores()) await pool(100, 100, (at) => store.put(key(at), text));
    return same(await stores(), (store, at) => store.get(key(at)), { inFlight });
  }];
  const put = (value: string, inFlight: number): Row => [
    peer,
    async () => same(await stores(), (store, at) => store.put(key(at), value), { inFlight }),
  ];
  return { get: get(1), get64: get(64), put: put(text, 1), put64: put(text, 64), put100kB: put("x".repeat(1e5), 8) };
}

export const three = ordinaryRows(
  "Valkey with two replicas",
  lazy(async () => {
    const valkey = new ValkeyClient(await server("valkeys"));
    return [await plain(), valkey] as const;
  }),
);

export const tls = ordinaryRows(
  "the same without TLS",
  lazy(async () => {
    const { addresses, tls } = await server("tlsNodes");
    return [new Clerk(addresses, { ...patient, tls }), await plain()] as const;
  }),
);

/** An election in etcd's JSON gateway. All its candidates share a lease, so they need none of their own. */
async function etcdElection(name: string) {
  const url = await server("etcd");
  const { ID: lease } = await callEtcd(url, "lease/grant", { TTL: 600 });
  return {
    campaign: () => callEtcd(url, "election/campaign", { name: btoa(name), lease, value: btoa("v") }),
    resign: ({ leader }: Record<string, unknown>) => callEtcd(url, "election/resign", { leader }),
    leader: () => callEtcd(url, "election/leader", { name: btoa(name) }),
  };
}

export const election: Group = {
  campaign: ["etcd; campaign and resign", async () => {
    const etcd = await etcdElection("campaign");
    const own = (await plain()).election("campaign");
    return calls(async () => (await own.campaign("v")).resign(), async () => etcd.resign(await etcd.campaign()));
  }],
  leader: ["etcd", async (cleanup) => {
    const etcd = await etcdElection("leader");
    const own = (await plain()).election("leader");
    await etcd.campaign();
    cleanup.use(await own.campaign("v"));
    return calls(() => own.leader(), etcd.leader);
  }],
};
