// A tour of the gRPC object service: data, a counter, a lock, a watch and a listing. See README.md.
const { randomBytes } = require("node:crypto");
const { readFileSync } = require("node:fs");
const { join } = require("node:path");
const grpc = require("@grpc/grpc-js");
const protoLoader = require("@grpc/proto-loader");

const [tls, entity, firstOsd, firstAddress, poolName] = process.argv.slice(2);
const definitions = protoLoader.loadSync(["cairn/objects.proto", "cairn/leases.proto"], {
  includeDirs: [join(__dirname, "../../protos")],
  longs: String,
  defaults: true,
});
const { ObjectService } = grpc.loadPackageDefinition(definitions).cairn.objects;
const [Lease, NotifyResult] = ["Lease", "NotifyResult"].map((name) => definitions[`cairn.leases.${name}`]);
const credentials = grpc.credentials.createSsl(
  ...["ca.crt", `${entity}.key`, `${entity}.crt`].map((f) => readFileSync(join(tls, f))),
);
const randomId = () => (randomBytes(8).readBigUInt64LE() | 1n).toString();
const [client, channels] = [randomId(), {}];
let [sequence, pool] = [0, 0];

// Calls any OSD, and follows its redirects.
async function call(method, request, osd = firstOsd, address = firstAddress) {
  channels[address] ??= new ObjectService(address, credentials, { "grpc.ssl_target_name_override": `osd.${osd}` });
  const reply = await new Promise((resolve, reject) =>
    channels[address][method](request, (e, r) => (e ? reject(e) : resolve(r))),
  );
  return reply.redirect ? call(method, request, reply.redirect.osd, reply.redirect.address) : reply;
}

// Applies steps atomically.
async function operate(name, steps, expect = 0) {
  const data = steps.map((step) => Buffer.from(step.data ?? ""));
  const op = {
    client,
    sequence: ++sequence,
    pool,
    object: { name },
    steps: steps.map((s, i) => ({ ...s, dataLength: data[i].length })),
  };
  const result = await call("Operate", { op, payload: Buffer.concat(data) });
  if (result.reply.status !== expect) {
    throw new Error(`${name}: status ${result.reply.status}: ${result.reply.message}`);
  }
  return result;
}

async function acquire(name, kind, expect = 0) {
  const id = randomId();
  const result = await operate(
    name,
    [{ code: "ACQUIRE_LEASE", data: Lease.serialize({ id, kind, durationMs: 600000 }) }],
    expect,
  );
  return { ...Lease.deserialize(result.payload), id };
}

async function main() {
  pool = (await call("DescribePool", { name: poolName })).pool;
  await operate("greeting", [{ code: "WRITE_FULL", data: "hello" }]);
  console.log("read:", (await operate("greeting", [{ code: "READ" }])).payload.toString());
  console.log(
    `counter: ${(await operate("counters", [{ code: "OMAP_ADD", name: "visits", delta: 5 }])).payload.readBigInt64LE()}`,
  );

  // Only the holder's guarded write succeeds. To keep a lock for longer than its duration, send RENEW_LOCK.
  const lock = await acquire("greeting", "LEASE_KIND_EXCLUSIVE");
  await acquire("greeting", "LEASE_KIND_EXCLUSIVE", 22);
  const guarded = [
    { code: "ASSERT_LOCK", lease: lock.id },
    { code: "APPEND", data: "!" },
  ];
  await operate("greeting", guarded);
  await operate("greeting", [{ code: "RELEASE_LEASE", lease: lock.id }]);
  console.log(`after release: ${(await operate("greeting", guarded, 23)).reply.status}`);

  // A watcher always keeps a poll waiting. The next poll acknowledges what the last one returned.
  const watch = await acquire("greeting", "LEASE_KIND_WATCH");
  const notified = operate("greeting", [{ code: "NOTIFY", data: "ping", length: 600000 }]);
  let [poll, received] = [{ code: "POLL_WATCH", lease: watch.id, max: 1, versionEpoch: watch.versionEpoch }, null];
  do {
    received = await operate("greeting", [poll]);
    poll = { ...poll, versionEpoch: received.reply.versionEpoch, version: received.reply.version };
  } while (received.reply.results[0].keys.length === 0);
  console.log("notification:", received.payload.toString());
  const keys = received.reply.results[0].keys.map((key) => key.slice(key.indexOf("/") + 1));
  const waiting = operate("greeting", [{ ...poll, keys, valueLengths: [4], data: "pong" }]);
  console.log("reply:", NotifyResult.deserialize((await notified).payload).replies[0].payload.toString());
  await Promise.all([waiting, operate("greeting", [{ code: "RELEASE_LEASE", lease: watch.id }])]);

  // Each slice could be listed by another worker, and each cursor stored to resume later.
  const names = [];
  for (let slice = 0, cursor = ""; slice < 3; slice += cursor ? 0 : 1) {
    const page = await call("List", { pool, namespace: "", slice, sliceCount: 3, cursor });
    if (page.status) {
      throw new Error(page.message);
    }
    names.push(...page.objects.map((found) => found.name));
    cursor = page.cursor;
  }
  console.log("objects:", ...names.sort());
}

main().finally(() => Object.values(channels).forEach((channel) => channel.close()));
