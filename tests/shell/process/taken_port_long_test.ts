/**
 * A parent process chooses free ports for its child processes. In these tests, one of the ports is taken before the
 * child binds it, so the parent must retry with other ports.
 */
import { assert, assertEquals } from "@std/assert";
import { LocalCoordinators } from "../../../shell/mapreduce/local_processes.ts";
import { LocalCluster } from "../../../shell/process/local_cluster.ts";

/**
 * The search for free ports tests a port by listening on it briefly. This function occupies the next port that is
 * tested, as soon as the search has released that port.
 */
function takeNextChosenPort() {
  const listen = Deno.listen;
  const taken = {
    address: "",
    listener: null as Deno.Listener | null,
    [Symbol.dispose]: (): void => taken.listener?.close(),
  };
  Deno.listen = ((options: Deno.TcpListenOptions) => {
    const listener = listen(options);
    Deno.listen = listen;
    taken.address = `127.0.0.1:${listener.addr.port}`;
    queueMicrotask(() => taken.listener = listen(options));
    return listener;
  }) as typeof listen;
  return taken;
}

Deno.test("the coordinators of a local job start on other ports", async () => {
  const folder = await Deno.makeTempDir();
  try {
    using taken = takeNextChosenPort();
    const options = { directory: `${folder}/data`, logDirectory: folder, count: 3, onProblem: () => {} };
    await using coordinators = await LocalCoordinators.start(options);
    assert(taken.listener !== null && !coordinators.addresses.includes(taken.address));
    assertEquals(coordinators.pids.size, 3);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a local cluster starts on other ports", async () => {
  const dataDir = await Deno.makeTempDir();
  try {
    using taken = takeNextChosenPort();
    await using cluster = await LocalCluster.start({ dataDir, firstPort: 0, onLost() {} });
    assert(taken.listener !== null && cluster.children.every(({ settings }) => settings.listen !== taken.address));
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});
