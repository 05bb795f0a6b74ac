import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Facts } from "../../components/Facts";
import { Loaded } from "../../components/Loaded";
import { formatBytes, formatCount, formatTime } from "../../format";

/** The buttons that transfer, empty and remove some buckets. */
export function BucketButtons({ names }: { names: string[] }) {
  const eachBucket = names.map((bucket) => ({ bucket }));
  return (
    <>
      <ActionButton id="s3-bucket-transfer" values={eachBucket} />
      <ActionButton id="s3-bucket-empty" values={eachBucket} />
      <ActionButton id="s3-bucket-rm" values={eachBucket} />
    </>
  );
}

/** Shows the owner, the usage, the ACL and the stored documents of a bucket. */
export function BucketDetailsCard({ name }: { name: string }) {
  const query = useQuery("/api/bucket", { name });
  return (
    <Card title="Configuration" actions={<BucketButtons names={[name]} />}>
      <Loaded query={query}>{(details) => <BucketDetails {...details} />}</Loaded>
    </Card>
  );
}

function BucketDetails(details: Api["S3BucketDetails"]) {
  const { bucket, data_pool, has_object_lock, restrictions, grants, notifications, documents } = details;
  const usage = `${formatBytes(bucket.bytes)} in ${formatCount(bucket.objects)} versions`;
  return (
    <>
      <Facts
        items={{
          Owner: bucket.owner,
          Created: formatTime(bucket.created),
          Usage: bucket.damage ? `Unknown, because ${bucket.damage}` : usage,
          "Data pool": data_pool ?? "removed",
          Versioning: bucket.versioning,
          "Object lock": has_object_lock ? "enabled" : "disabled",
          Restricted: restrictions.join("; "),
          ACL: grants.join(", "),
          Events: notifications.join("; "),
        }}
      />
      {Object.entries(documents).map(([name, text]) => (
        <details key={name} class="document">
          <summary>{name}</summary>
          <pre>{text}</pre>
        </details>
      ))}
    </>
  );
}
