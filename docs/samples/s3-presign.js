// What the server of a web application does so that browsers can upload to a bucket, with the AWS SDK and its default
// settings. The arguments are the name of the bucket and the origin of the application. The endpoint and the access key
// come from the environment. It prints what the browser needs as JSON.
const { PutObjectCommand, S3, UploadPartCommand } = require("@aws-sdk/client-s3");
const { createPresignedPost } = require("@aws-sdk/s3-presigned-post");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const [bucket, origin] = process.argv.slice(2);
const client = new S3({ forcePathStyle: true });

// A script can read the ETag of a part, which the completion needs, only if the bucket exposes that header.
async function allowOrigin() {
  const rule = {
    AllowedOrigins: [origin],
    AllowedMethods: ["PUT", "POST"],
    AllowedHeaders: ["*"],
    ExposeHeaders: ["ETag"],
  };
  await client.putBucketCors({ Bucket: bucket, CORSConfiguration: { CORSRules: [rule] } });
}

async function main() {
  await allowOrigin();
  const objectUrl = await getSignedUrl(client, new PutObjectCommand({ Bucket: bucket, Key: "one piece" }));

  const upload = await client.createMultipartUpload({ Bucket: bucket, Key: "in parts" });
  const part = new UploadPartCommand({ Bucket: bucket, Key: "in parts", UploadId: upload.UploadId, PartNumber: 1 });
  const partUrl = await getSignedUrl(client, part);

  const form = await createPresignedPost(client, { Bucket: bucket, Key: "from a form" });
  console.log(JSON.stringify({ objectUrl, partUrl, uploadId: upload.UploadId, form }));
}

main();
