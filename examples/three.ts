/**
 * `deno task example NAME`: runs `examples/NAME.ts` as three processes, n1, n2 and n3, as if on three machines. Ctrl-C
 * stops them. Their state is kept in `data/` for the next run. If you kill one process, the other two keep serving.
 */
const [name = ""] = Deno.args;
const program = new URL(`${name}.ts`, import.meta.url);
if (name === "" || name === "three" || !await Deno.stat(program).then(() => true, () => false)) {
  const files = [...Deno.readDirSync(new URL(".", import.meta.url))].map((file) => file.name);
  const names = files.filter((file) => file.endsWith(".ts")).map((file) => file.replace(/\.ts$/, ""));
  console.error(`Usage: deno task example ${names.filter((one) => one !== "three").sort().join("|")}`);
  Deno.exit(2);
}

const nodes = ["n1", "n2", "n3"].map((id) => {
  const node = new Deno.Command(Deno.execPath(), { args: ["run", "--quiet", "-A", program.href, id], stdin: "null" })
    .spawn();
  console.log(`${id} is process ${node.pid}`);
  void node.status.then(({ code }) => console.log(`${id} exited with code ${code}`));
  return node;
});

function stop(): void {
  for (const node of nodes) {
    try {
      node.kill("SIGTERM");
    } catch { /* It has already exited. */ }
  }
}
Deno.addSignalListener("SIGINT", stop);
Deno.addSignalListener("SIGTERM", stop);
await Promise.all(nodes.map((node) => node.status));
Deno.exit();
