// A tour of the gRPC object service: data, a counter, a lock, a watch and a listing. See README.md.
const { randomBytes } = require("node:crypto");
const { readFileSync } = require("node:fs");
const { join } = require("node:path");
const { promisify } = require("node:util");
const grpc = require("@grpc/grpc-js");
const protoLoader = require("@grpc/proto-loader");

const STATUS_OK = 0;
const STATUS_LOCKED = 22;
const STATUS_LEASE_LOST = 23;
const STATUS_EXPIRED = 24;
const TEN_MINUTES_MS = 600_000;

const [tlsDirectory, entity, firstOsd, firstAddress, poolName] = process.argv.slice(2);

const definitions = protoLoader.loadSync(["cairn/objects.proto", "cairn/leases.proto"], {
  includeDirs: [join(__dirname, "../../protos")],
  longs: String,
  defaults: true,
});
const { ObjectService } = grpc.loadPackageDefinition(definitions).cairn.objects;
const Lease = definitions["cairn.leases.Lease"];
const NotifyResult = definitions["cairn.leases.NotifyResult"];

const credentials = grpc.credentials.createSsl(
  readFileSync(join(tlsDirectory, "ca.crt")),
  readFileSync(join(tlsDirectory, `${entity}.key`)),
  readFileSync(join(tlsDirectory, `${entity}.crt`)),
  { checkServerIdentity: checkOsdName },
);

// The client's ID and a sequence number identify each operation, so that an OSD recognizes one that is sent again.
const clientId = createRandomId();
let lastSequence = 0;
let poolId = 0;
let epoch = 0;
const channelsByAddress = new Map();

// Returns a 64-bit ID that is not zero.
function createRandomId() {
  const id = randomBytes(8).readBigUInt64LE() | 1n;
  return id.toString();
}

// Replaces the default check of Node.js, which refuses a name that ends in a number, such as "osd.0".
// Node.js has already verified that the cluster's CA has signed the certificate.
function checkOsdName(expectedName, certificate) {
  const names = certificate.subjectaltname?.split(", ") ?? [];
  if (!names.includes(`DNS:${expectedName}`)) {
    return new Error(`the server's certificate is not that of ${expectedName}`);
  }
  return undefined;
}

function getChannel(osd, address) {
  if (!channelsByAddress.has(address)) {
    // The certificate of an OSD has its name, and not its address.
    const options = { "grpc.ssl_target_name_override": `osd.${osd}` };
    channelsByAddress.set(address, new ObjectService(address, credentials, options));
  }
  return channelsByAddress.get(address);
}

// Calls any OSD, and follows its redirects.
async function call(method, request, osd = firstOsd, address = firstAddress) {
  const channel = getChannel(osd, address);
  const send = promisify(channel[method]).bind(channel);
  const reply = await send(request);
  if (reply.redirect) {
    if (request.op) {
      request.op.resent = reply.redirect.resent;
    }
    return call(method, request, reply.redirect.osd, reply.redirect.address);
  }
  return reply;
}

// Applies steps to an object atomically. The data of all steps is sent as one payload.
async function operate(name, steps, expectedStatus = STATUS_OK) {
  const buffers = steps.map((step) => Buffer.from(step.data ?? ""));
  const op = {
    client: clientId,
    positionEpoch: epoch,
    pool: poolId,
    object: { name },
    steps: steps.map((step, index) => ({ ...step, dataLength: buffers[index].length })),
  };

  // An expired write was not applied, and is sent again as a new request.
  let result;
  do {
    lastSequence += 1;
    result = await call("Operate", { op: { ...op, sequence: lastSequence }, payload: Buffer.concat(buffers) });
    op.positionEpoch = result.reply.positionEpoch;
    op.position = result.reply.position;
    epoch = Math.max(epoch, result.reply.positionEpoch);
  } while (result.reply.status === STATUS_EXPIRED);

  if (result.reply.status !== expectedStatus) {
    throw new Error(`${name}: status ${result.reply.status}: ${result.reply.message}`);
  }
  return result;
}

async function acquireLease(name, kind, expectedStatus = STATUS_OK) {
  const id = createRandomId();
  const request = Lease.serialize({ id, kind, durationMs: TEN_MINUTES_MS });
  const result = await operate(name, [{ code: "ACQUIRE_LEASE", data: request }], expectedStatus);
  return { ...Lease.deserialize(result.payload), id };
}

function releaseLease(name, lease) {
  return operate(name, [{ code: "RELEASE_LEASE", lease: lease.id }]);
}

async function writeAndRead() {
  await operate("greeting", [{ code: "WRITE_FULL", data: "hello" }]);
  const result = await operate("greeting", [{ code: "READ" }]);
  console.log("read:", result.payload.toString());
}

async function addToCounter() {
  const result = await operate("counters", [{ code: "OMAP_ADD", name: "visits", delta: 5 }]);
  console.log(`counter: ${result.payload.readBigInt64LE()}`);
}

// Only the holder's guarded write succeeds. To keep a lock for longer than its duration, send RENEW_LOCK.
async function writeUnderLock() {
  const lock = await acquireLease("greeting", "LEASE_KIND_EXCLUSIVE");
  await acquireLease("greeting", "LEASE_KIND_EXCLUSIVE", STATUS_LOCKED);

  const guardedWrite = [
    { code: "ASSERT_LOCK", lease: lock.id },
    { code: "APPEND", data: "!" },
  ];
  await operate("greeting", guardedWrite);

  await releaseLease("greeting", lock);
  const refused = await operate("greeting", guardedWrite, STATUS_LEASE_LOST);
  console.log(`after release: ${refused.reply.status}`);
}

// A watcher always keeps a poll waiting. The next poll acknowledges what the last one returned.
async function answerNotification() {
  const watch = await acquireLease("greeting", "LEASE_KIND_WATCH");

  // The notifier waits for the watcher's answer, so this operation is awaited only later.
  const notifying = operate("greeting", [{ code: "NOTIFY", data: "ping", length: TEN_MINUTES_MS }]);

  let poll = { code: "POLL_WATCH", lease: watch.id, max: 1, versionEpoch: watch.versionEpoch };
  let received;
  do {
    received = await operate("greeting", [poll]);
    poll = { ...poll, versionEpoch: received.reply.versionEpoch, version: received.reply.version };
  } while (received.reply.results[0].keys.length === 0);
  console.log("notification:", received.payload.toString());

  // The next poll carries the answer. It names the notification by the part of its key that follows the slash.
  const answer = "pong";
  const keys = received.reply.results[0].keys.map((key) => key.slice(key.indexOf("/") + 1));
  const polling = operate("greeting", [{ ...poll, keys, valueLengths: [answer.length], data: answer }]);

  const notified = await notifying;
  const { replies } = NotifyResult.deserialize(notified.payload);
  console.log("reply:", replies[0].payload.toString());

  // Releasing the watch ends the poll that is still waiting.
  await Promise.all([polling, releaseLease("greeting", watch)]);
}

// Each slice could be listed by another worker, and each cursor stored to resume later.
async function listObjects() {
  const sliceCount = 3;
  const names = [];
  for (let slice = 0; slice < sliceCount; slice++) {
    let cursor = "";
    do {
      const page = await call("List", { pool: poolId, namespace: "", slice, sliceCount, cursor });
      if (page.status !== STATUS_OK) {
        throw new Error(page.message);
      }
      names.push(...page.objects.map((object) => object.name));
      cursor = page.cursor;
    } while (cursor !== "");
  }
  console.log("objects:", ...names.sort());
}

async function main() {
  try {
    const description = await call("DescribePool", { name: poolName });
    poolId = description.pool;
    epoch = description.epoch;

    await writeAndRead();
    await addToCounter();
    await writeUnderLock();
    await answerNotification();
    await listObjects();
  } finally {
    for (const channel of channelsByAddress.values()) {
      channel.close();
    }
  }
}

main();
