// Uses a bucket with the AWS SDK and its default settings. Arguments: BUCKET. The environment has the endpoint and the access key.
const s3 = require("@aws-sdk/client-s3");
const { deepStrictEqual } = require("node:assert");
const { randomBytes } = require("node:crypto");
const { Readable } = require("node:stream");

async function main(Bucket) {
  const client = new s3.S3({ forcePathStyle: true });
  const read = async (Key) => Buffer.from(await (await client.getObject({ Bucket, Key })).Body.transformToByteArray());
  const data = randomBytes(5 << 20);

  // A stream is sent in chunks, with its checksum in a trailer.
  await client.putObject({ Bucket, Key: "stream", Body: Readable.from([data]), ContentLength: data.length });
  deepStrictEqual(await read("stream"), data);

  const upload = { Bucket, Key: "two parts" };
  upload.UploadId = (await client.createMultipartUpload(upload)).UploadId;
  const send = async (Body, i) => ({
    PartNumber: i + 1,
    ETag: (await client.uploadPart({ ...upload, PartNumber: i + 1, Body })).ETag,
  });
  await client.completeMultipartUpload({
    ...upload,
    MultipartUpload: { Parts: await Promise.all([data, "end"].map(send)) },
  });
  deepStrictEqual(await read(upload.Key), Buffer.concat([data, Buffer.from("end")]));

  const conflict = await client
    .putObject({ Bucket, Key: "stream", Body: "x", IfNoneMatch: "*" })
    .catch((error) => error);
  console.log(`second creation: ${conflict.name}`);

  const Objects = (await client.listObjectsV2({ Bucket })).Contents.map(({ Key }) => ({ Key }));
  console.log(
    `deleted: ${(await client.deleteObjects({ Bucket, Delete: { Objects } })).Deleted.map(({ Key }) => Key).join(", ")}`,
  );
}

main(process.argv[2]);
