// Uses a bucket with the AWS SDK and its default settings. The only argument is the name of the bucket. The endpoint
// and the access key come from the environment.
const { S3 } = require("@aws-sdk/client-s3");
const { deepStrictEqual } = require("node:assert");
const { randomBytes } = require("node:crypto");
const { Readable } = require("node:stream");

// Every part of a multipart upload except the last must have at least this size.
const MIN_PART_BYTES = 5 * 1024 * 1024;

const bucket = process.argv[2];
const client = new S3({ forcePathStyle: true });

async function readObject(key) {
  const response = await client.getObject({ Bucket: bucket, Key: key });
  const bytes = await response.Body.transformToByteArray();
  return Buffer.from(bytes);
}

// The SDK sends a stream in chunks, with its checksum in a trailer.
async function uploadStream(key, data) {
  await client.putObject({ Bucket: bucket, Key: key, Body: Readable.from([data]), ContentLength: data.length });
  deepStrictEqual(await readObject(key), data);
}

async function uploadInParts(key, bodies) {
  const created = await client.createMultipartUpload({ Bucket: bucket, Key: key });
  const upload = { Bucket: bucket, Key: key, UploadId: created.UploadId };

  async function uploadPart(body, index) {
    const partNumber = index + 1;
    const response = await client.uploadPart({ ...upload, PartNumber: partNumber, Body: body });
    return { PartNumber: partNumber, ETag: response.ETag };
  }

  const parts = await Promise.all(bodies.map(uploadPart));
  await client.completeMultipartUpload({ ...upload, MultipartUpload: { Parts: parts } });
  deepStrictEqual(await readObject(key), Buffer.concat(bodies));
}

// With IfNoneMatch, a write fails if the object exists.
async function createAgain(key) {
  try {
    await client.putObject({ Bucket: bucket, Key: key, Body: "x", IfNoneMatch: "*" });
    console.log("second creation: succeeded");
  } catch (error) {
    console.log(`second creation: ${error.name}`);
  }
}

async function deleteAllObjects() {
  const listing = await client.listObjectsV2({ Bucket: bucket });
  const objects = listing.Contents.map((object) => ({ Key: object.Key }));
  const response = await client.deleteObjects({ Bucket: bucket, Delete: { Objects: objects } });
  const deletedKeys = response.Deleted.map((object) => object.Key);
  console.log(`deleted: ${deletedKeys.join(", ")}`);
}

async function main() {
  const data = randomBytes(MIN_PART_BYTES);
  await uploadStream("stream", data);
  await uploadInParts("two parts", [data, Buffer.from("end")]);
  await createAgain("stream");
  await deleteAllObjects();
}

main();
