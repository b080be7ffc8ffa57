/**
 * Separate hosts on one Linux machine. A sandbox has its own network, mounts and process ids. It contains a bridge, and
 * one network namespace for each host. It has no route to the outside, and the kernel removes everything in it when its
 * first process exits.
 *
 * @module
 */

/** The hosts, and their IP addresses at the start. */
export const hostIps = { n1: "10.77.0.1", n2: "10.77.0.2", n3: "10.77.0.3" } as const;

/** The name of a host. */
export type Host = keyof typeof hostIps;

/** The IP address of the sandbox's first process, which must serve DNS. */
export const bridgeIp = "10.77.0.254";

/** How long a lookup waits for a silent name server, in seconds. */
export const lookupTimeoutSeconds = 5;

/**
 * The shell script that sets up a sandbox. It mounts an empty `/run`, which also hides the sockets of the machine's DNS
 * caches. `/etc/resolv.conf` may be a symbolic link into `/run`, in which case the script recreates the link's target.
 */
const setup = `
mount -t tmpfs tmpfs /run
replace() {
  target=$(readlink -m "/etc/$1")
  case $target in /run/*) mkdir -p "$(dirname "$target")"; touch "$target";; esac
  printf "$2" > "/run/test-$1"
  mount --bind "/run/test-$1" "$target"
}
replace resolv.conf 'nameserver ${bridgeIp}\\noptions timeout:${lookupTimeoutSeconds} attempts:1\\n'
replace nsswitch.conf 'hosts: files dns\\n'
ip link set lo up
ip link add bridge0 address 02:00:00:00:00:01 type bridge
ip address add ${bridgeIp}/24 dev bridge0
ip link set bridge0 up
${
  Object.entries(hostIps).map(([host, ip]) => `
ip netns add ${host}
ip link add to-${host} type veth peer name eth0 netns ${host}
ip link set to-${host} master bridge0 up
nsenter --net=/run/netns/${host} sh -ec '
  ip link set lo up; ip address add ${ip}/24 dev eth0; ip link set eth0 up
  nft "table inet test { chain input { type filter hook input priority 0; numgen random mod 100 < 10 drop; }; }"
  nft flush chain inet test input'`).join("")
}
exec "$@"`;

/** Returns a command that runs a program as the first process of a new sandbox. */
export function inSandbox(...program: string[]): Deno.Command {
  const namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"];
  return new Deno.Command("unshare", { args: [...namespaces, "sh", "-ec", setup, "sh", ...program], stdin: "null" });
}

/** Returns why this machine cannot create a sandbox, or null if it can. */
export async function whyNoSandbox(): Promise<string | null> {
  if (Deno.build.os !== "linux" || Deno.uid() !== 0) return "it needs root on Linux";
  const canDelay = "hash vde_switch wirefilter; ip tuntap add probe mode tap";
  const { success, stderr } = await Promise.try(() => inSandbox("sh", "-ec", canDelay).output())
    .catch((error) => ({ success: false, stderr: new TextEncoder().encode(String(error)) }));
  return success ? null : `it needs namespaces, iproute2, nftables and VDE: ${new TextDecoder().decode(stderr).trim()}`;
}

/** Returns the command line that runs a program on a host. Works only inside a sandbox. */
export function onHost(host: Host, ...program: string[]): string[] {
  return ["nsenter", `--net=/run/netns/${host}`, ...program];
}

/** Runs a program, and returns its standard output. Throws if it fails. */
export async function run([program = "", ...args]: readonly string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args, stdin: "null" }).output();
  const [out = "", err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  if (!success) throw new Error(`${program} ${args.join(" ")} failed:\n${out}${err}`);
  return out;
}

/** Makes a host drop this percentage of the packets that it receives from other hosts. The senders are not notified. */
export async function dropPackets(host: Host, percent: number): Promise<void> {
  const chance = percent === 100 ? "" : `numgen random mod 100 < ${percent}`;
  const rule = percent === 0 ? "" : `add rule inet test input ip saddr != ${bridgeIp} ${chance} drop`;
  await run(onHost(host, "nft", `flush chain inet test input; ${rule}`));
}

/** Delays every packet from and to a host, for good. It uses VDE, because not every kernel has netem. */
export async function delayPackets(host: Host, roundTripMs: number): Promise<void> {
  const script = `
ip link add site-${host} up type bridge
ip tuntap add far-${host} mode tap
ip tuntap add near-${host} mode tap
ip link set to-${host} master site-${host}
ip link set far-${host} master site-${host} up
ip link set near-${host} master bridge0 up
exec >/run/wire-${host}.log 2>&1
vde_switch --daemon --hub --tap far-${host} --sock /run/wire-${host}
setsid -f sh -c 'sleep infinity | wirefilter -v /run/wire-${host}:tap://near-${host} -d ${roundTripMs / 2}'`;
  await run(["sh", "-ec", script]);
}
